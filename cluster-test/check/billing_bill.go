package check

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file has the billing checker's rules for one key.

// bill is the usage of a key.
type bill struct {
	accounts map[string]*account // by the name of their meter
	sold     map[string]*Sale    // takes and commits by their receipts, and open reservations by their ids
	revision uint64              // of its meters
}

func newBill() *bill { return &bill{accounts: map[string]*account{}, sold: map[string]*Sale{}} }

// account is the usage of a key by one meter.
type account struct {
	calendars []calendar // never empty
	postings  []*posting
	bySale    map[*Sale]*posting
	latest    int64        // time of day of the cluster's sales
	used      oracle.Meter // of the last sale that has recorded or lowered anything
	tangled   bool         // a clock was set back, or a take waited, across an edit: the rows are not in the order of the sales
}

// calendar is a meter, and the time of day from which it sets the windows.
type calendar struct {
	oracle.Meter
	since int64
	// The row may continue across since. Either its end stays the same, or nothing has been recorded or lowered yet: a
	// key without a bucket learns of an edit only then.
	seamless bool
}

// posting is what a sale has added to a row. A refund's tokens are negative.
type posting struct {
	tokens   span
	from, to int64 // it is in the row of some time of day between these
	sale     *Sale
	shared   bool // it may be in the row for overflow instead

	// What a reset or an import has done to it since. If its row or its time is not certain, neither is that.
	reset, imported, unsure bool
	// Refunds may have brought its row to 0 since. The cluster needn't keep such a row, nor refund the posting a second
	// time.
	emptied bool

	refunded int64 // with the receipt of its sale, from format 5 on
	leased   int64 // tokens that a listing must show as unconfirmed, unless they are used
}

// fromMemory reports whether the cluster learns of the sale from a later report, if at all.
func (s *Sale) fromMemory() bool {
	return s.Answer == nil || s.Answer.Source == api.SourceLease || s.Answer.Source == api.SourceSoft
}

// counts reports whether the sale's source records usage.
func (s *Sale) counts() bool {
	return (!s.Off || s.Kind == wire.Take || s.fromMemory()) &&
		!slices.Contains([]string{api.SourceOff, api.SourceOpen, api.SourceLocal, api.SourceOverride}, s.Answer.Source)
}

// buys reports whether the sale asks for tokens. A permit keeps its tokens when it ends.
func (s *Sale) buys() bool {
	return s.Kind == wire.Take || s.Kind == wire.Reserve || s.Kind == wire.Acquire
}

// served reports whether such a sale is usage. It must have an answer.
func (s *Sale) served() bool { return s.counts() && (s.Answer.Allowed || s.Overdraw) }

func (s *Sale) holdID() []byte {
	if s.Kind.MakesHold() && s.Answer != nil {
		return s.Answer.Hold
	}
	return s.Hold
}

// add applies a sale.
func (b *bill) add(s *Sale) {
	b.follow(s)
	switch {
	case s.Answer == nil:
		b.each(s, func(a *account, cost int64) {
			if s.Kind == wire.Refund {
				a.post(s, span{-cost, 0}, math.MinInt64, s.To) // its take may be in any row
			} else {
				a.post(s, span{0, cost}, s.From, s.To)
			}
		})
	case s.buys():
		if s.served() {
			b.sell(s)
		}
	case s.Kind == wire.Refund && s.Receipt != "":
		b.undo(s)
	case s.Kind == wire.Refund && s.counts():
		b.each(s, func(a *account, cost int64) {
			if s.Postings && s.Banned && len(a.calendars) > 1 { // a ban has the policy's windows, but ends no row
				a.post(s, span{-cost, 0}, math.MinInt64, s.To)
				return
			}
			a.lower(s, cost, &posting{from: s.From, to: s.To, shared: b.mayShare(s)})
		})
	case s.Kind == wire.CommitHold, s.Kind == wire.CancelReservation:
		b.settle(s)
	case s.Kind == wire.Reset && !s.KeepUsage:
		b.reset(s)
	case s.Kind == wire.SetUsed:
		for _, m := range s.Meters {
			if used := s.imports(&m); used >= 0 {
				a := b.accounts[m.Name]
				_, row := a.row(s.From, s.To)
				a.clear(s, used > 0 && a.sum(row.lo, row.hi, func(p *posting) span { return p.tokens.orNothing() }).has(used))
				a.post(s, exactly(used), s.From, s.To)
			}
		}
	}
}

// reset clears the current rows, and ends the key's reservations.
func (b *bill) reset(s *Sale) {
	b.each(s, func(a *account, _ int64) { a.clear(s, false) })
	for _, id := range slices.Sorted(maps.Keys(b.sold)) {
		// A reset leaves shared buckets alone, and reservations that have other budgets, too.
		made := b.sold[id]
		if made.Kind != wire.Reserve || made.Answer.Overflowed() || made.HasAlso {
			continue
		}
		delete(b.sold, id)
		if s.Postings && made.Limits[0].Credits { // it is canceled even in an earlier window, unless it has expired
			m := &made.Meters[0]
			estimate := *b.accounts[m.Name].bySale[made]
			if estimate.unsure = true; !estimate.reset {
				b.accounts[m.Name].lower(s, m.Cost(made.price()), &estimate)
			}
		}
	}
}

// follow notes the windows of a sale's meters. Only the cluster moves them, and only to a newer revision.
func (b *bill) follow(s *Sale) {
	moves := !s.fromMemory() && s.Answer.Revision >= b.revision
	if moves {
		b.revision = s.Answer.Revision
	}
	for _, m := range s.Meters {
		if b.accounts[m.Name] == nil {
			b.accounts[m.Name] = &account{
				used: m, calendars: []calendar{{Meter: m, since: math.MinInt64}}, bySale: map[*Sale]*posting{},
			}
		}
		if moves {
			b.accounts[m.Name].follow(m, s.From, s.uses(&m))
		}
	}
}

// follow ends the current row if the meter has other windows from now on.
func (a *account) follow(m oracle.Meter, now int64, uses bool) {
	last := a.calendars[len(a.calendars)-1]
	a.tangled = a.tangled || now < last.since
	if !last.SameWindows(&m) {
		a.calendars, a.tangled = append(a.calendars, calendar{m, now, true}), a.tangled || now < a.latest
		for _, p := range a.postings {
			if p.from == now { // it came first within the same log entry
				p.from--
			}
			// A take that waits has begun a later row. The cluster ends that one, but only at a sale within it.
			a.tangled = a.tangled || p.from > now && p.sale.Answer != nil && p.sale.Answer.WaitMS > 0
		}
	}
	if uses {
		_, before := a.used.Window(now)
		if _, after := m.Window(now); before != after {
			a.calendars[len(a.calendars)-1].seamless = false
		}
		a.used = m
	}
	a.latest = max(a.latest, now)
}

// uses reports whether the sale records or lowers something in the current row of a meter.
func (s *Sale) uses(m *oracle.Meter) bool {
	switch {
	case s.buys():
		return s.served() && m.Cost(s.price()) > 0
	case s.Kind == wire.SetUsed:
		return s.imports(m) >= 0
	}
	return s.counts() && (s.Kind == wire.Refund && s.Receipt == "" || s.Kind == wire.Reset && !s.KeepUsage)
}

// imports returns what an import sets a meter to, or -1.
func (s *Sale) imports(m *oracle.Meter) int64 {
	return m.Cost(oracle.Price{Cost: -1, Costs: s.price().Costs})
}

// each calls f with the account of each of a sale's meters, and the cost that the caller has stated for it.
func (b *bill) each(s *Sale, f func(a *account, cost int64)) {
	for _, m := range s.Meters {
		f(b.accounts[m.Name], m.Cost(s.price()))
	}
}

// sell records a take, a reservation or a permit.
func (b *bill) sell(s *Sale) {
	shared := b.mayShare(s)
	for _, m := range s.Meters {
		a, wait := b.accounts[m.Name], s.wait(&m)
		a.bySale[s] = a.post(s, exactly(m.Cost(s.price())), s.From+wait.lo, s.To+wait.hi)
		a.bySale[s].shared = shared
	}
	b.sold[s.Answer.Receipt+string(s.Answer.Hold)] = s
}

// wait returns how many nanoseconds after its decision a take counts for a meter. Most waits end exactly when a window
// begins, so wait_ms is too coarse.
func (s *Sale) wait(m *oracle.Meter) span {
	if !s.Postings || !m.Lends || s.Answer.WaitMS == 0 {
		return span{}
	}
	wait := span{(s.Answer.WaitMS-1)*1e6 + 1, s.Answer.WaitMS * 1e6}
	receipt, _ := wire.ParseReceipt(s.Answer.Receipt)
	if c, err := receipt.Charge(); err == nil && wait.has(c.WaitNS) {
		wait = exactly(c.WaitNS)
	}
	// The take counts from the start of the window that it waits for, or at once, even if an edit then cuts the row.
	if _, end := m.Window(s.To); s.From+wait.lo < end {
		wait.lo = 0
	} else {
		start, _ := m.Window(s.From + wait.lo)
		wait.lo = start - s.From
	}
	if _, end := m.Window(s.From); s.To+wait.hi < end {
		wait.hi = 0
	}
	return wait
}

// mayShare reports whether a sale may be in the row for overflow. A key that has usage keeps its own rows.
func (b *bill) mayShare(s *Sale) bool {
	if !s.MayOverflow {
		return false
	}
	for _, a := range b.accounts {
		kept := func(p *posting) span {
			if !a.keeps(p, max(a.latest, s.To)) || p.sale.fromMemory() && p.sale.Late > s.Early {
				return p.tokens.orNothing()
			}
			return p.own(s)
		}
		if a.sum(math.MinInt64, math.MaxInt64, kept).lo > 0 {
			return false
		}
	}
	return true
}

// undo applies a refund with a receipt.
func (b *bill) undo(s *Sale) {
	take := b.sold[s.Receipt]
	if take == nil { // it has recorded nothing
		return
	}
	for _, m := range take.Meters {
		a := b.accounts[m.Name]
		p := a.bySale[take]
		cost := min(m.Cost(s.price()), m.Cost(take.price())-p.refunded)
		isSealed := take.Postings && !take.fromMemory()
		if isSealed {
			p.refunded += cost
		}
		if erased := p.reset || p.imported && s.Postings; !erased {
			a.lower(s, cost, p)
		}
		if s.Postings && !isSealed { // its own tokens may be gone, and it can't reach those of sealed takes
			a.post(s, span{0, min(cost, a.refundedSince(p))}, p.from, p.to)
		}
	}
}

// refundedSince returns how much refunds without a receipt may have taken off the row of a take after it.
func (a *account) refundedSince(take *posting) (tokens int64) {
	_, row := a.row(take.from, take.to)
	for _, p := range a.postings {
		mayBeInRow := row.lo <= p.to && p.from < row.hi
		if s := p.sale; s.Kind == wire.Refund && s.Receipt == "" && s.Late >= take.sale.Early && mayBeInRow {
			tokens -= p.tokens.lo
		}
	}
	return tokens
}

// settle replaces the estimate of a reservation with its cost.
func (b *bill) settle(s *Sale) {
	made := b.sold[string(s.Hold)]
	if made == nil { // it has recorded nothing, or a reset has ended it
		return
	}
	delete(b.sold, string(s.Hold))
	for _, m := range made.Meters {
		a := b.accounts[m.Name]
		if p, more := a.bySale[made], m.Cost(s.price())-m.Cost(made.price()); more >= 0 {
			a.post(s, exactly(more), p.from, p.to).shared = p.shared
		} else if !p.imported && !p.reset {
			a.lower(s, -more, p)
		}
	}
	if s.Answer.Receipt != "" {
		b.noteReceiptOfCommit(s, made)
	}
}

// noteReceiptOfCommit lets a refund undo the final cost of a reservation. The receipt has a part for each budget.
func (b *bill) noteReceiptOfCommit(commit, made *Sale) {
	final := *commit
	final.Meters = made.Meters
	for _, m := range made.Meters {
		a := b.accounts[m.Name]
		estimate := a.bySale[made]
		p := a.post(commit, span{}, estimate.from, estimate.to)
		p.shared, p.unsure = estimate.shared, estimate.unsure || estimate.reset || estimate.imported
		a.bySale[&final] = p
	}
	for receipt := range strings.SplitSeq(commit.Answer.Receipt, ".") {
		b.sold[receipt] = &final
	}
}

func (a *account) post(s *Sale, tokens span, from, to int64) *posting {
	a.postings = append(a.postings, &posting{tokens: tokens, from: from, to: to, sale: s})
	return a.postings[len(a.postings)-1]
}

// lower takes cost off the row of a posting, but not below 0.
func (a *account) lower(s *Sale, cost int64, like *posting) {
	inner, outer := a.row(like.from, like.to)
	has := a.sum(outer.lo, outer.hi, func(p *posting) span {
		if !p.within(inner) || !a.keeps(p, a.latest) {
			return p.tokens.orNothing()
		}
		return p.own(s)
	})
	forgotten := like.emptied && max(a.latest, s.To) >= inner.hi
	for _, p := range a.postings {
		p.emptied = p.emptied || has.lo <= cost && p.within(outer) && p.knownAt(s)
	}
	if like.unsure || forgotten {
		has.lo = 0
	}
	if like.shared { // other keys' tokens are in that row, too
		has.hi = cost
	}
	a.post(s, span{-min(cost, max(0, has.hi)), -min(cost, max(0, has.lo))}, like.from, like.to).shared = like.shared
}

// clear sets the current row to 0, for a reset or an import. If that may be of the count that the row has, earlier sales may still lower it.
func (a *account) clear(s *Sale, mayBeUnchanged bool) {
	inner, outer := a.row(s.From, s.To)
	for _, p := range a.postings {
		switch {
		case p.to < outer.lo, p.from >= outer.hi, p.sale.fromMemory() && p.sale.Early > s.Late:
		case p.within(inner) && p.knownAt(s) && !p.shared && mayBeUnchanged:
			p.tokens, p.unsure = span{}, true
		case p.within(inner) && p.knownAt(s) && !p.shared:
			p.tokens, p.reset, p.imported = span{}, p.reset || s.Kind == wire.Reset, p.imported || s.Kind == wire.SetUsed
		default:
			p.tokens, p.unsure = p.tokens.orNothing(), true
		}
	}
}

// knownAt reports whether the posting certainly counted when s was decided.
func (p *posting) knownAt(s *Sale) bool {
	if s.fromMemory() { // a process can only undo what it hasn't reported yet
		return p.sale.Late != Forever && p.sale.Early <= s.Early
	}
	return !p.sale.fromMemory() || p.sale.Late <= s.Early
}

// own returns the tokens that the posting had in its key's own row when s was decided.
func (p *posting) own(s *Sale) span {
	if p.shared || !p.knownAt(s) {
		return p.tokens.orNothing()
	}
	return p.tokens
}

func (p *posting) within(times span) bool { return times.lo <= p.from && p.to < times.hi }

// row describes the row of a time of day between from and to: it contains the inner times, and is within the outer
// ones. Both exclude their ends. A row is a window, unless an edit has cut that.
func (a *account) row(from, to int64) (inner, outer span) {
	if a.tangled {
		return span{}, span{math.MinInt64, math.MaxInt64}
	}
	return span{a.cut(to, true).lo, a.cut(from, true).hi}, span{a.cut(from, false).lo, a.cut(to, false).hi}
}

// cut returns the window of a time of day, cut by the edits around it. Unless all is true, it ignores the seamless ones.
func (a *account) cut(wall int64, all bool) span {
	row, window, inForce := span{math.MinInt64, math.MaxInt64}, span{math.MaxInt64, math.MinInt64}, true
	replaced := int64(math.MaxInt64)
	for _, c := range slices.Backward(a.calendars) {
		cuts := all || !c.seamless
		if c.since > wall && cuts {
			row.hi = c.since
		} else if c.since <= wall && inForce {
			// An earlier calendar matters only while its last window lasts.
			if start, end := c.Window(wall); start < replaced {
				window = span{min(window.lo, start), max(window.hi, end)}
			}
			row.lo, replaced, inForce = c.since, c.since, !cuts
		}
	}
	return span{max(row.lo, window.lo), min(row.hi, window.hi)}
}

// sum adds up the postings from one time of day until another.
func (a *account) sum(start, end int64, tokens func(*posting) span) (sum span) {
	for _, p := range a.postings {
		if p.within(span{start, end}) {
			sum = sum.plus(tokens(p))
		} else if start <= p.to && p.from < end {
			sum = sum.plus(tokens(p).orNothing())
		}
	}
	return sum
}

// keeps reports whether the cluster must still have a posting at a time of day.
func (a *account) keeps(p *posting, now int64) bool {
	return !slices.ContainsFunc(a.calendars, func(c calendar) bool { return !c.Keeps(max(0, p.from), now) })
}

// close leaves the tokens that a listing may show.
func (b *bill) close(l *Listing, latest int64) {
	for _, a := range b.accounts {
		for _, p := range a.postings {
			if s := p.sale; s.fromMemory() && s.Early > l.Return {
				p.tokens = span{}
			} else if !a.keeps(p, latest) {
				p.tokens = p.tokens.orNothing()
			} else if s.fromMemory() && s.Late > l.Call {
				if s.Return < l.Call && s.Answer.Source == api.SourceLease && !p.shared {
					p.leased = p.tokens.lo
				}
				p.tokens = p.tokens.orNothing()
			}
		}
	}
}

// total returns the tokens of all accounts, including those that may be in the row for overflow.
func (b *bill) total() (sum span) {
	for _, a := range b.accounts {
		sum = sum.plus(a.sum(math.MinInt64, math.MaxInt64, func(p *posting) span { return p.tokens }))
	}
	return sum
}

// diff returns how the rows of the key differ from a closed bill, or "".
func (b *bill) diff(rows []api.Usage) string {
	byName := map[string][]api.Usage{}
	for _, row := range rows {
		switch {
		case b.accounts[row.LimitName] == nil:
			return fmt.Sprintf("has used %d of %s, want no row", row.Used, row.LimitName)
		case row.WindowStart == nil:
			return fmt.Sprintf("has a row of %s without a window", row.LimitName)
		}
		byName[row.LimitName] = append(byName[row.LimitName], row)
	}
	for _, name := range slices.Sorted(maps.Keys(b.accounts)) {
		if diff := b.accounts[name].diff(byName[name]); diff != "" {
			return fmt.Sprintf("%s; the rows of %s are %s", diff, name, describe(byName[name]))
		}
	}
	return ""
}

func (a *account) diff(rows []api.Usage) (diff string) {
	listed := func(p *posting) span {
		if p.shared {
			return p.tokens.orNothing()
		}
		return p.tokens
	}
	compare := func(used, start, end int64) {
		if want := a.sum(start, end, listed); diff == "" && !want.has(used) {
			diff = fmt.Sprintf("has used %d from %s until %s, want %v", used, clock(start), clock(end), want)
		}
	}
	slices.SortFunc(rows, func(a, b api.Usage) int {
		return cmp.Or(a.WindowStart.Compare(*b.WindowStart), a.WindowEnd.Compare(*b.WindowEnd))
	})
	var used, unconfirmed int64
	gap := int64(math.MinInt64) // its start
	for _, row := range rows {
		start, end := row.WindowStart.UnixNano(), row.WindowEnd.UnixNano()
		if start < gap || !a.mayHaveRow(start, end) {
			return fmt.Sprintf("has a row from %s until %s, which overlaps another or isn't its window", clock(start), clock(end))
		}
		if gap < start {
			compare(0, gap, start)
		}
		compare(row.Used, start, end)
		gap, used, unconfirmed = end, used+row.Used, unconfirmed+row.Unconfirmed
	}
	compare(0, gap, math.MaxInt64)
	compare(used, math.MinInt64, math.MaxInt64)
	served := a.sum(math.MinInt64, math.MaxInt64, func(p *posting) span {
		if p.leased > 0 {
			return exactly(p.leased)
		}
		return listed(p)
	})
	if used+unconfirmed < served.lo {
		return cmp.Or(diff, fmt.Sprintf("has used %d with %d unconfirmed, but was served %d", used, unconfirmed, served.lo))
	}
	return diff
}

// mayHaveRow reports whether a row is one of the key's windows, or a part of one if edits have moved them.
func (a *account) mayHaveRow(start, end int64) bool {
	return slices.ContainsFunc(a.calendars, func(c calendar) bool {
		first, next := c.Window(start)
		return first == start && next == end || len(a.calendars) > 1 && end <= next
	})
}

func describe(rows []api.Usage) (text string) {
	for _, row := range rows {
		text += fmt.Sprintf("[%s, %s): %d ", clock(row.WindowStart.UnixNano()), clock(row.WindowEnd.UnixNano()), row.Used)
	}
	return cmp.Or(text, "none")
}
