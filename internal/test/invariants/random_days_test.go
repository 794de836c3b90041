package invariants

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A key has the allowance of its plan, less the tokens since its last billing day whose own month has not ended. No
// move of that day gives it more or less, except that of a permanent plan to today or one of the last three days.
func TestAKeyGetsItsAllowanceThroughMovesOfItsBillingDay(t *testing.T) {
	first := testutil.Seed(t)
	for seed := first; seed < first+3**seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { subscribe(t, seed) })
	}
}

var allowances = map[string]int64{"free": 1000, "pro": 5000, "max": 9000}

// subscription is a plan, and the day on which its months start.
type subscription struct {
	plan string
	day  int
	ends time.Time // only for a trial

	hasTrialsDay bool // the day differs from the permanent plan's; only [subscriber.current] sets it
}

// month is the part of a window between two moves. A key may come back to the window, and then gets another row.
type month struct {
	end       time.Time // when its tokens stop counting
	included  int64
	stretches []stretch
}

// stretch is the part of a month since a larger plan, or since its beginning.
type stretch struct {
	began             time.Time
	included, credits int64
}

// giveBack returns tokens that were bought at some time, and says how many of them grants get.
func (m *month) giveBack(tokens int64, at time.Time) (toGrants int64) {
	lower := func(part *int64) int64 {
		n := min(tokens, *part)
		tokens, *part = tokens-n, *part-n
		return n
	}
	for first := len(m.stretches) - 1; first >= 0; first-- {
		if first > 0 && m.stretches[first].began.After(at) {
			continue
		}
		for i := len(m.stretches) - 1; i >= first; i-- {
			toGrants += lower(&m.stretches[i].credits)
		}
		for i := len(m.stretches) - 1; i >= first; i-- {
			m.included -= lower(&m.stretches[i].included)
		}
	}
	for n := len(m.stretches); n > 0 && m.stretches[n-1].included+m.stretches[n-1].credits == 0; n-- {
		m.stretches = m.stretches[:n-1]
	}
	return toGrants
}

// purchase is a take or an open reservation.
type purchase struct {
	*month
	at          time.Time
	tokens      int64
	receipt, id string
}

// subscriber is a key with a monthly limit, and a model of it.
type subscriber struct {
	account
	*rand.Rand
	hasRows, hasCredits bool

	permanent, trial subscription
	isBanned         bool
	months           []*month // whose tokens still count; the last is the current one
	purchases        []*purchase
	balance, served  int64
	story            []string
}

// subscribe makes random steps, and compares the shard with the model.
func subscribe(t *testing.T, seed uint64) {
	s := &subscriber{
		account: newStore(t, header.Newest).account("p", "{acme}ann"), Rand: rand.New(rand.NewPCG(seed, 1)),
		hasRows: seed%3 != 0, hasCredits: seed%3 == 2, permanent: subscription{plan: "free", day: 1},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the steps with TEST_SEED=%d:\n%s", seed, strings.Join(s.story, "\n"))
		}
	})
	s.withPlans("keep", map[bool]int{true: 100}[s.hasRows], "credits", s.hasCredits)
	s.override("plan", "free", "starts_on", 1)
	if s.hasCredits {
		s.balance = 6000
		s.grant(s.balance)
	}
	steps := []func(){s.buy, s.buy, s.buy, s.revise, s.revise, s.changePlan, s.changePlan, s.banOrLift, s.passDays}
	for range 100 {
		s.pass(time.Second)
		steps[s.IntN(len(steps))]()
		if s.IntN(2) == 0 { // an idle key must get the same
			s.check()
		}
	}
}

func (s *subscriber) note(format string, args ...any) {
	s.story = append(s.story, s.now.Format("Jan 2 15:04:05 ")+fmt.Sprintf(format, args...))
}

func (s *subscriber) current() subscription {
	c := cmp.Or(s.trial, s.permanent)
	c.hasTrialsDay = c.day != s.permanent.day
	return c
}

// room returns what is left of the allowance.
func (s *subscriber) room() int64 {
	left := allowances[s.current().plan]
	for _, m := range s.months {
		left -= m.included
	}
	return max(0, left)
}

func (s *subscriber) check() {
	if got, want := s.left(), s.room()+s.balance; !s.isBanned && got != want {
		s.t.Fatalf("%d tokens are left, want %d, of which %d are credits", got, want, s.balance)
	}
	var used, covered int64
	for _, r := range s.rows() {
		used, covered = used+r.used, covered+r.included+r.credits
	}
	if s.hasRows && (used != s.served || covered != used) {
		s.t.Fatalf("the rows are %+v, but %d tokens were served, and all were covered", s.rows(), s.served)
	}
}

// beginMonth adds a month that ends on the next billing day. Those are at most 28, so that each month has them.
func (s *subscriber) beginMonth() {
	end := time.Date(s.now.Year(), s.now.Month(), s.current().day, 0, 0, 0, 0, time.UTC)
	if !end.After(s.now) {
		end = end.AddDate(0, 1, 0)
	}
	s.months = append(s.months, &month{end: end})
}

// follow notes that the key's subscription may have changed from another.
func (s *subscriber) follow(old subscription) {
	now := s.current()
	if now.day == old.day {
		return
	}
	hasBegun := func(m *month) bool { return m.included > 0 && m.end.Day() == now.day }
	returns := old.hasTrialsDay && slices.ContainsFunc(s.months, hasBegun)
	isRecent := slices.ContainsFunc([]int{0, 1, 2, 3}, func(late int) bool { return s.daysAgo(late) == now.day })
	if !now.hasTrialsDay && isRecent && !returns {
		s.months = nil
	}
	s.beginMonth()
}

// daysAgo returns the day of the month some days before today.
func (s *subscriber) daysAgo(days int) int { return s.now.AddDate(0, 0, -days).Day() }

// pass moves the clock. It stops at the end of a trial, as a leader would.
func (s *subscriber) pass(d time.Duration) {
	if rest := s.trial.ends.Sub(s.now); s.trial.plan != "" && rest < d {
		d = rest
	}
	s.advance(d)
	hasEnded := func(m *month) bool { return !m.end.After(s.now) }
	if len(s.months) == 0 || hasEnded(s.months[len(s.months)-1]) {
		s.months = nil
		s.beginMonth()
	}
	s.months = slices.DeleteFunc(s.months, hasEnded)
	if old := s.current(); old.ends.Equal(s.now) {
		s.note("the trial ends")
		s.trial = subscription{}
		s.follow(old)
	}
}

func (s *subscriber) passDays() {
	for slices.ContainsFunc(s.purchases, func(p *purchase) bool { return p.id != "" }) {
		s.revise() // a reservation lasts at most a day
	}
	s.pass(time.Duration(1+s.IntN(12*24)) * time.Hour)
}

func (s *subscriber) changePlan() {
	old, next := s.current(), subscription{plan: []string{"free", "pro", "max"}[s.IntN(3)]}
	write := object{"key": s.Key, "plan": next.plan}
	day, isTrial := []int{0, min(28, s.daysAgo(s.IntN(5))), 1 + s.IntN(28)}[s.IntN(3)], s.IntN(3) == 0
	if next.day = old.day; day != 0 {
		next.day, write["starts_on"] = day, day
	}
	switch {
	case isTrial:
		ttl := time.Duration(1+s.IntN(20*24))*time.Hour + time.Second/2
		next.ends, write["ttl"] = s.now.Add(ttl), ttl.String()
		s.trial = next
	case next.plan == s.permanent.plan:
		s.permanent.day = cmp.Or(day, s.permanent.day)
		if s.trial.plan != "" {
			s.trial.day = cmp.Or(day, s.trial.day)
		}
	default:
		s.permanent, s.trial = next, subscription{}
	}
	s.note("%s", asJSON(write))
	call[any](s.store, "PUT "+s.overrides()+"?force=true", write)
	s.follow(old)
}

func (s *subscriber) banOrLift() {
	if s.isBanned = !s.isBanned && s.IntN(2) == 0; s.isBanned {
		s.override("action", "ban")
	} else {
		s.liftBan()
	}
	s.note("banned: %t", s.isBanned)
}

// charge adds tokens to a month. The allowance pays first.
func (s *subscriber) charge(m *month, tokens int64) {
	included := min(tokens, s.room())
	if n := len(m.stretches); n == 0 || included > 0 && m.stretches[n-1].credits > 0 {
		m.stretches = append(m.stretches, stretch{began: s.now})
	}
	if all := m.stretches; len(all) > 4 { // the two oldest merge
		all[1].included, all[1].credits, m.stretches = all[0].included+all[1].included, all[0].credits+all[1].credits, all[1:]
	}
	last := &m.stretches[len(m.stretches)-1]
	m.included, last.included, last.credits = m.included+included, last.included+included, last.credits+tokens-included
	s.balance, s.served = s.balance-(tokens-included), s.served+tokens
}

func (s *subscriber) buy() {
	p := &purchase{month: s.months[len(s.months)-1], at: s.now, tokens: 1 + s.Int64N(1000)}
	reserves, fits := s.IntN(2) == 0, !s.isBanned && p.tokens <= s.room()+s.balance
	s.note("buy %d, reserve: %t, fits: %t", p.tokens, reserves, fits)
	switch {
	case !fits:
		s.deny(p.tokens)
		return
	case reserves:
		p.id = s.reserve(p.tokens)
	default:
		p.receipt = s.take(p.tokens)
	}
	if s.charge(p.month, p.tokens); reserves || s.hasRows {
		s.purchases = append(s.purchases, p)
	}
}

// revise commits a reservation or refunds a take. It makes no debt.
func (s *subscriber) revise() {
	if len(s.purchases) == 0 {
		return
	}
	i := len(s.purchases) - 1 - s.IntN(min(len(s.purchases), 8))
	if first := slices.IndexFunc(s.purchases, func(p *purchase) bool { return p.id != "" }); first >= 0 && s.IntN(2) == 0 {
		i = first
	}
	p := s.purchases[i]
	s.purchases = slices.Delete(s.purchases, i, i+1)
	cost := s.Int64N(p.tokens)
	if p.id != "" && slices.Contains(s.months, p.month) && s.IntN(2) == 0 {
		cost = p.tokens + s.Int64N(1+min(500, s.room()+s.balance))
	}
	s.note("change %d to %d in the month until %s, commit: %t", p.tokens, cost, p.end.Format("Jan 2"), p.id != "")
	if p.id != "" {
		s.commit(p.id, cost)
	} else {
		s.refund("receipt", p.receipt, "cost", p.tokens-cost)
	}
	if cost > p.tokens {
		if !s.hasRows { // only the accounts know the month of a reservation
			p.month = s.months[len(s.months)-1]
		}
		s.charge(p.month, cost-p.tokens)
		return
	}
	back := p.tokens - cost
	s.balance, s.served = s.balance+p.giveBack(back, p.at), s.served-back
}
