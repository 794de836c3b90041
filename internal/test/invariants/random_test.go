package invariants

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// seller makes random requests, and notes what it was told. With the same seed and the same answers, it makes the same requests.
type seller struct {
	*store
	*rand.Rand
	variant   variant
	customers []*customer
	sales     []*sale // that have a receipt
	open      []*sale // reservations

	log        []string             // one line for each step, with the accounts after it
	line       string               // of the current step
	violations map[invariant]string // the first of each invariant
}

// variant is a way to make the same requests that must not change any answer.
type variant struct {
	refundsInParts bool
	refundsTwice   bool
	addsBudget     bool
	addsActions    bool
	worksUnderBans bool
	reservesFirst  bool
}

// product is a policy, as it is now.
type product struct {
	name                               string
	allowance, burst                   int64
	credits, headroom, overage, blocks bool
	enforcement                        string
	prefixHasPlan                      bool // for the keys without an override of their own
	hadOverage                         bool // it or one of its keys has ever been able to make overage
}

// customer is an account, and what its callers were told.
type customer struct {
	account
	product  *product
	kind     string // of its override: "", plan, metered, contract, boost, renamed, removed, allow or deny
	grantIDs []string
	wasReset bool // or imported

	hasChanges bool // a contract or a boost, which a plan may not end

	told             map[int]*tally // by window
	hasUnclearWindow bool           // a take has waited for another window, although the key's allowance had no say in that
	books            string         // as last logged
}

// tally is what a row must have used. Where the rules leave a choice, least and most differ until the next listing.
type tally struct {
	least, most int64
	// vague says that the row may have lost some tokens of a sale already, so that a return may be smaller than asked.
	vague bool
}

// sale is a take or a reservation.
type sale struct {
	customers []*customer
	tallies   []*tally // of the customers; nil where nothing was posted
	tokens    int64    // that have not been returned
	hasCosts  bool
	receipt   string
	goesAhead time.Time // after its wait

	id      string // only for a reservation
	expires time.Time
	cancels bool // when it expires
}

func newSeller(t testing.TB, format uint8, seed uint64, v variant) *seller {
	s := &seller{store: newStore(t, format), Rand: rand.New(rand.NewPCG(seed, 0)), variant: v, violations: map[invariant]string{}}
	s.account("roomy", "").putPolicy(limits(object{"name": "roomy", "rate": 1_000_000, "per": "1s"}))
	for _, p := range []*product{{name: "user", credits: true}, {name: "org", credits: true}, {name: "plain"}} {
		for _, key := range []string{"{t}a", resettable} {
			s.customers = append(s.customers, &customer{account: s.account(p.name, key), product: p, told: map[int]*tally{}})
		}
		s.edit(p)
	}
	for range 4 {
		s.addCredits()
	}
	return s
}

// resettable is the only key that is ever reset or imported, so that all invariants apply to the other.
const resettable = "{t}b"

func pick[T any](s *seller, choices ...T) T { return choices[s.IntN(len(choices))] }

func (s *seller) oneIn(n int) bool { return s.IntN(n) == 0 }

func (s *seller) note(format string, args ...any) { s.line += fmt.Sprintf(format, args...) + "; " }

type step struct {
	weight int
	do     func(*seller)
	isSale bool // it asks for tokens, or how many are left, so a ban changes its answer
}

var steps = []step{
	{12, (*seller).take, true}, {2, (*seller).takeAtomically, true}, {6, (*seller).reserve, true}, {2, (*seller).peek, true},
	{5, (*seller).serveNothing, true},
	{5, (*seller).settle, false}, {7, (*seller).refund, false},
	{1, (*seller).refundWithoutReceipt, false}, {1, (*seller).refundMadeUp, false},
	{4, (*seller).addCredits, false}, {1, (*seller).voidCredits, false}, {1, (*seller).reset, false},
	{3, (*seller).changeOverride, false}, {1, (*seller).changePlanOfPrefix, false},
	{2, func(s *seller) { s.edit(pick(s, s.customers...).product) }, false}, {5, (*seller).passTime, false},
}

func (s *seller) step() {
	var all []step
	for _, one := range steps {
		all = append(all, slices.Repeat([]step{one}, one.weight)...)
	}
	next, ban := pick(s, all...), s.drawBan()
	if s.variant.worksUnderBans && !next.isSale {
		s.underBan(ban, next.do)
	} else {
		next.do(s)
	}
	if c, action := pick(s, s.customers...), pick(s, "allow", "deny", "ban"); s.oneIn(4) {
		if s.variant.addsActions {
			s.passThrough(c, action, ban)
		}
		s.noteLeft(c, false)
	}
}

func (s *seller) hasOverage() bool { return formats.Overage.In(s.node.ActiveFormat()) }

func (s *seller) edit(p *product) {
	p.allowance, p.burst = pick[int64](s, 0, 60, 100, 200), pick[int64](s, 0, 0, 150)
	p.headroom, p.blocks, p.overage = s.oneIn(3), s.oneIn(5), s.oneIn(6) && s.hasOverage()
	p.enforcement = pick(s, "enforce", "enforce", "enforce", "enforce", "enforce", "enforce", "shadow", "shadow", "off")
	p.hadOverage = p.hadOverage || p.overage || p.enforcement == "shadow" || !p.credits
	if !p.credits {
		p.allowance = cmp.Or(p.allowance, 80)
	}
	limit := bill(p.allowance, "credits", p.credits)
	plans := object{"plan": []object{{"name": "bill", "rate": 150}}}
	if s.hasOverage() {
		limit["overage"], plans["metered"] = p.overage, []object{{"name": "bill", "rate": 70, "overage": true}}
	}
	if p.headroom && p.allowance > 0 && !p.overage {
		limit["headroom"] = "20%"
	}
	doc := limits(limit)
	if p.burst > 0 {
		doc = limits(limit, burst(p.burst))
		if p.allowance == 100 && formats.FirstUseWindows.In(s.node.ActiveFormat()) {
			doc = limits(limit, object{"name": "burst", "algorithm": "first_use_window", "rate": p.burst, "per": "150s"})
		}
	}
	if p.blocks {
		doc["block_for"] = []string{"2m"}
	}
	s.note("edit %+v", *p)
	s.account(p.name, "").putPolicy(doc, "enforcement", p.enforcement, "plans", plans)
}

func (s *seller) changeOverride() {
	c := pick(s, s.customers...)
	next := pick(s, "plan", "plan", "metered", "renamed", "removed", "allow", "deny")
	if c.kind != "" && !s.oneIn(3) {
		next = ""
	}
	if next == "metered" && !s.hasOverage() {
		return
	}
	if formats.Terms.In(s.node.ActiveFormat()) { // which has no new lists
		next = cmp.Or(map[string]string{"renamed": "contract", "removed": "boost"}[next], next)
	}
	s.note("override %s %q", c, next)
	isAction := next == "allow" || next == "deny"
	if next == "boost" || c.hasChanges && !isAction { // so that kind describes all layers that count
		c.removeAllOverrides()
	}
	c.hasChanges = next == "contract" || next == "boost" || c.hasChanges && isAction
	isTrial := s.oneIn(3)
	switch c.kind = next; next {
	case "":
		c.removeAllOverrides()
	case "plan", "metered":
		if c.override("plan", "plan"); isTrial {
			c.override("plan", next, "ttl", "300d")
		} else {
			c.override("plan", next)
		}
	case "renamed":
		c.putList([]object{renamed(120)})
	case "removed":
		c.putList([]object{burst(300)})
	case "contract":
		c.override("limits", []object{{"name": "bill", "rate": 120, "overage": false}})
	case "boost":
		c.override("limits", []object{{"name": "bill", "rate": 260, "overage": false}}, "ttl", "300d")
	default:
		c.override("action", next)
	}
	c.product.hadOverage = c.product.hadOverage || next == "metered"
}

func (s *seller) changePlanOfPrefix() {
	p := pick(s, s.customers...).product
	p.prefixHasPlan = !p.prefixHasPlan
	s.note("the prefix of %s has a plan: %t", p.name, p.prefixHasPlan)
	if prefix := s.account(p.name, "{t}*"); p.prefixHasPlan {
		prefix.override("plan", "plan")
	} else {
		prefix.removeOverride()
	}
}

func (c *customer) isCounted() bool {
	return c.kind != "allow" && c.kind != "deny" && c.product.enforcement != "off"
}

// waitsForWindows reports whether a take that waits uses the allowance of the window in which its wait ends.
func (c *customer) waitsForWindows() bool {
	hasOverage := c.kind == "metered" || c.product.overage && c.kind == "" && !c.product.prefixHasPlan
	return !c.product.credits && !hasOverage
}

func (c *customer) tally(at time.Time) *tally { return c.tallyOf(windowAt(at)) }

func (c *customer) tallyOf(w int) *tally {
	c.told[w] = cmp.Or(c.told[w], new(tally))
	return c.told[w]
}

// add adds tokens, or returns them if they are negative.
func (t *tally) add(tokens int64) {
	t.least = max(0, t.least+tokens)
	if tokens > 0 || !t.vague {
		t.most = max(0, t.most+tokens)
	}
}

// mayAdd is like add, if the rules don't say whether the tokens count.
func (t *tally) mayAdd(tokens int64) {
	t.least, t.most, t.vague = max(0, t.least+min(0, tokens)), t.most+max(0, tokens), true
}

// newSale chooses up to three budgets with different policies, and a cost.
func (s *seller) newSale() *sale {
	sale := &sale{tokens: 1 + s.Int64N(pick[int64](s, 20, 45, 90, 130))}
	for _, i := range s.Perm(3)[:pick(s, 1, 1, 1, 2, 2, 3)] {
		sale.customers = append(sale.customers, s.customers[2*i+pick(s, 0, 0, 1)])
	}
	return sale
}

// request returns a body that names the budgets of a sale, with more fields.
func (s *seller) request(sale *sale, fields ...any) object {
	var also []api.Budget
	for _, c := range sale.customers[1:] {
		also = append(also, c.Budget)
	}
	if s.variant.addsBudget {
		also = append(also, api.Budget{Policy: "roomy", Key: "{t}"})
	}
	body := sale.customers[0].request(fields...)
	if also != nil {
		body["also"] = also
	}
	return body
}

// post notes that a sale was served after a wait.
func (s *seller) post(sale *sale, wait time.Duration) {
	for _, c := range sale.customers {
		now, later := c.tally(s.now), c.tally(s.now.Add(wait))
		switch {
		case !c.isCounted():
			now = nil
		case now != later && (c.kind == "removed" || c.product.enforcement == "shadow"):
			c.hasUnclearWindow = true
		case c.waitsForWindows():
			now = later
		}
		if sale.tallies = append(sale.tallies, now); now != nil {
			now.add(sale.tokens)
		}
	}
}

// noteDecision notes the answer to a take. wasServed says that the work was done even if it is denied.
func (s *seller) noteDecision(sale *sale, d *api.Decision, problem *api.Problem, wasServed bool) {
	if problem != nil {
		s.note("%s", problem.Code)
		return
	}
	s.note("allowed %t, wait %d", d.Allowed, d.WaitMS)
	if d.Allowed || wasServed {
		s.post(sale, time.Duration(d.WaitMS)*time.Millisecond)
	}
	// A sale that posted nothing is refunded, too. It has a receipt unless an action has decided it.
	sale.receipt = d.Receipt
	sale.goesAhead = s.now.Add(time.Duration(d.WaitMS) * time.Millisecond)
	if slices.ContainsFunc(sale.tallies, isPosted) || sale.customers[0].isCounted() {
		s.sales = append(s.sales, sale)
	}
}

func isPosted(t *tally) bool { return t != nil }

func (s *seller) take() {
	sale := s.newSale()
	options := object{"cost": sale.tokens, "priority": s.oneIn(3)}
	switch s.IntN(8) {
	case 0, 1:
		options["overdraw"] = true
	case 2, 3:
		options["max_wait_ms"] = window.Milliseconds()
	}
	hasOtherNames := slices.ContainsFunc(sale.customers, func(c *customer) bool {
		return c.kind == "renamed" || c.kind == "removed" || !c.isCounted()
	})
	if s.oneIn(5) && !hasOtherNames {
		sale.hasCosts, options["cost"], options["costs"] = true, 3, object{"bill": sale.tokens}
	}
	s.note("take %s %s", sale.customers, asJSON(options))
	body := s.request(sale)
	maps.Copy(body, options)
	if s.variant.reservesFirst && len(options) == 2 && s.reserveAndCommit(sale, body) {
		return
	}
	d, problem := try[api.Decision](s.store, "POST /v1/take", body)
	s.noteDecision(sale, &d, problem, options["overdraw"] == true)
}

func (s *seller) takeAtomically() {
	sales, requests := []*sale{s.newSale(), s.newSale()}, []object{}
	for _, sale := range sales {
		s.note("atomic take %s %d", sale.customers, sale.tokens)
		requests = append(requests, s.request(sale, "cost", sale.tokens))
	}
	batch, problem := try[api.BatchResponse](s.store, "POST /v1/take/batch", object{"atomic": true, "requests": requests})
	if problem != nil {
		s.note("%s", problem.Code)
	}
	for i, result := range batch.Results {
		s.noteDecision(sales[i], result.Decision, result.Error, false)
	}
}

func (s *seller) reserve() {
	sale := s.newSale()
	if len(sale.customers) == 1 && sale.customers[0].Key == resettable {
		return // a reset ends such a reservation, but not one with a further budget
	}
	ttl := pick(s, 5*time.Minute, window, 3*window) + time.Second/2 // so that it never expires just at a step
	sale.expires, sale.cancels = s.now.Add(ttl), s.oneIn(2)
	onExpiry, priority := map[bool]string{false: "commit", true: "cancel"}[sale.cancels], s.oneIn(3)
	s.note("reserve %s %d for %s, then %s, priority %t", sale.customers, sale.tokens, ttl, onExpiry, priority)
	body := s.request(sale, "cost", sale.tokens, "ttl", ttl.String(), "on_expiry", onExpiry, "priority", priority)
	r, problem := try[api.ReservationResponse](s.store, "POST /v1/reservations", body)
	if problem != nil {
		s.note("%s", problem.Code)
		return
	}
	s.note("allowed %t", r.Allowed)
	if r.Allowed {
		s.post(sale, 0)
		sale.id, s.open = r.ReservationID, append(s.open, sale)
	}
}

func (s *seller) settle() {
	if len(s.open) == 0 {
		return
	}
	i := s.IntN(len(s.open))
	sale := s.open[i]
	s.open = slices.Delete(s.open, i, i+1)
	cost := pick(s, 0, s.Int64N(sale.tokens), sale.tokens, sale.tokens+s.Int64N(40), sale.tokens+s.Int64N(300))
	s.note("commit %s %d of %d", sale.customers, cost, sale.tokens)
	sale.receipt = s.commit(sale.id, cost)
	for _, c := range sale.customers {
		if c.kind == "allow" || c.kind == "deny" { // it has the limits of the reservation until the next edit, such as a ban
			c.override("action", c.kind, "reason", fmt.Sprint("step ", len(s.log)))
		}
	}
	for i, t := range sale.tallies {
		switch {
		case t == nil:
		case sale.customers[i].isCounted() || cost < sale.tokens:
			t.add(cost - sale.tokens)
		default:
			t.mayAdd(cost - sale.tokens)
		}
	}
	sale.tokens = cost
	if cost > 0 && slices.ContainsFunc(sale.tallies, isPosted) && formats.SealedReceipts.In(s.node.ActiveFormat()) {
		s.sales = append(s.sales, sale)
	}
}

// giveBack notes that up to tokens of a sale have returned.
func (sale *sale) giveBack(tokens int64) {
	tokens = min(tokens, sale.tokens)
	sale.tokens -= tokens
	for _, t := range sale.tallies {
		if t != nil {
			t.add(-tokens)
		}
	}
}

func (s *seller) refund() {
	if len(s.sales) == 0 {
		return
	}
	i := len(s.sales) - 1 - s.IntN(min(len(s.sales), pick(s, 3, 30)))
	sale := s.sales[i]
	send := func(fields ...any) {
		_, problem := try[any](s.store, "POST /v1/refund", s.request(sale, append(fields, "receipt", sale.receipt)...))
		if problem != nil {
			s.violate(toldInvariant, "the refund has failed: %v", problem)
		}
	}
	tokens := pick(s, sale.tokens, 1+s.Int64N(sale.tokens))
	if sale.hasCosts {
		tokens = sale.tokens
	}
	s.note("refund %s %d of %d", sale.customers, tokens, sale.tokens)
	// After a partial refund, a take still goes ahead, so only one whole refund frees its turn.
	mayFreeTurn := sale.goesAhead.After(s.now) && tokens == sale.tokens
	switch {
	case sale.hasCosts:
		send()
	case s.variant.refundsInParts && !mayFreeTurn:
		for rest := tokens; rest > 0; rest -= (rest + 2) / 3 {
			send("cost", (rest+2)/3)
		}
	default:
		send("cost", tokens)
	}
	if sale.giveBack(tokens); sale.tokens == 0 {
		s.sales = slices.Delete(s.sales, i, i+1)
		if s.variant.refundsTwice {
			send()
		}
	}
}

func (s *seller) refundWithoutReceipt() {
	c, tokens := pick(s, s.customers...), 1+s.Int64N(150)
	s.note("refund %s %d without a receipt", c, tokens)
	if c.kind == "allow" && s.variant.worksUnderBans { // it does nothing for an exempt key, but a banned one isn't exempt
		return
	}
	c.refund("cost", tokens)
	if t := c.tally(s.now); c.isCounted() {
		t.add(-tokens)
		t.vague = true
	} else {
		t.mayAdd(-tokens)
	}
}

func (s *seller) refundMadeUp() {
	c := pick(s, s.customers...)
	at := s.now.Add(pick(s, -2*window, -window, 0, time.Minute, window))
	if at.Before(start) {
		return
	}
	s.note("refund %s with made-up receipts of %s", c, at.Sub(start))
	finished := func() (used []int64) {
		for _, r := range c.rows() {
			if r.window < windowAt(s.now) {
				used = append(used, r.used)
			}
		}
		return used
	}
	before, receipts := finished(), c.madeUpReceipts(at, 40)
	for _, receipt := range receipts {
		c.tryRefund(receipt)
	}
	if after := finished(); !slices.Equal(after, before) {
		s.violate(madeUpInvariant, "the finished bills of %s were %d, and are %d", c, before, after)
	}
	c.tally(s.now).mayAdd(-40 * int64(len(receipts))) // as much as refunds without a receipt
}

func (s *seller) peek() {
	s.noteLeft(pick(s, s.customers...), s.oneIn(2))
}

func (s *seller) noteLeft(c *customer, priority bool) {
	state := call[api.PeekResponse](s.store, "POST /v1/peek", c.request("priority", priority))
	s.note("peek %s %s", c, asJSON(state.Limits))
}

func (s *seller) addCredits() {
	c, amount, lasts := pick(s, s.customers[:4]...), 1+s.Int64N(150), pick(s, 0, 0, 10*time.Minute, 2*window)
	s.note("grant %s %d for %s", c, amount, lasts)
	var fields []any
	if lasts > 0 {
		fields = []any{"expires_at", s.now.Add(lasts)}
	}
	c.grantIDs = append(c.grantIDs, c.grant(amount, fields...))
}

func (s *seller) voidCredits() {
	if c := pick(s, s.customers...); len(c.grantIDs) > 0 {
		id := pick(s, c.grantIDs...)
		s.note("void %s %s", c, id)
		c.void(id)
	}
}

func (s *seller) reset() {
	c := s.customers[2*s.IntN(3)+1]
	c.wasReset = true
	if used := s.Int64N(250); s.oneIn(3) && c.isCounted() {
		for _, r := range c.rows() {
			if r.window == windowAt(s.now) {
				used = max(used, r.credits)
				isOpen := func(open *sale) bool { return slices.Contains(open.customers, c) }
				if r.credits > 0 && slices.ContainsFunc(s.open, isOpen) { // any other count is rejected
					used = r.used
				}
			}
		}
		s.note("import %s %d", c, used)
		c.importUsage(used)
		return
	}
	keepUsage := s.oneIn(2)
	s.note("reset %s, keep usage %t", c, keepUsage)
	call[any](s.store, "POST /v1/reset", c.request("keep_usage", keepUsage))
}

func (s *seller) passTime() {
	untilEnd := s.now.Truncate(window).Add(window).Sub(s.now)
	short, long := pick(s, time.Second, time.Minute, 6*time.Minute), pick(s, untilEnd-time.Second, untilEnd, window, 2*window)
	s.advance(pick(s, short, short, long))
	s.note("the time is %s", s.now.Sub(start))
	s.open = slices.DeleteFunc(s.open, func(sale *sale) bool {
		hasExpired := sale.expires.Before(s.now)
		if hasExpired && sale.cancels {
			sale.giveBack(sale.tokens)
		}
		return hasExpired
	})
}
