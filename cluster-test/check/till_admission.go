package check

import (
	"fmt"
	"math"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// CheckAdmissions checks the policy's first limit, a fixed window with keep. It finds requests that got more than the
// allowance and the credits, or that got the headroom without priority, and credits that could be spent twice.
func (t *Till) CheckAdmissions() (found Violations) {
	for _, key := range t.Keys() {
		e := entitlement{estimates: map[string]int64{}, urgent: map[int64]int64{}, urgentHolds: map[string]*Sale{}}
		for _, s := range t.sales[key] {
			if kind, what := e.add(s); what != "" {
				found.add(kind, "%s %s%s", s.Op, what, t.story(key, &Listing{Return: s.Early}))
			}
		}
	}
	return found
}

// entitlement bounds what a key can still get. Callers aren't told where returned tokens go, so these count for both
// the allowance and the credits, until the next answer shows the balance.
type entitlement struct {
	time      int64            // of day, of the last sale
	window    int64            // its start
	allowance int64            // at least this much of it is used
	balance   int64            // at most this much is left
	estimates map[string]int64 // of reservations, by id

	urgent      map[int64]int64  // at most this much was used with priority, by the start of the window
	urgentHolds map[string]*Sale // reservations with priority, by id
}

const unknownBalance = math.MaxInt64 / 2

// add applies a sale, and returns what is wrong with it, or "".
func (e *entitlement) add(s *Sale) (_ Kind, what string) {
	if s.To < e.time || s.Kind.Overwrites() { // if the clock is set back, windows and expired grants return
		e.allowance, e.balance = 0, unknownBalance
	}
	switch e.time = s.From; s.Kind {
	case wire.AddCredits:
		e.balance += s.Grant.Amount
	case wire.Refund:
		e.giveBack(s.Meters[0].Cost(s.price()))
	case wire.CommitHold, wire.CancelReservation:
		e.giveBack(max(0, e.estimates[string(s.Hold)]-s.Cost))
		delete(e.estimates, string(s.Hold))
		if made := e.urgentHolds[string(s.Hold)]; made != nil {
			e.noteUrgent(made, max(0, s.Cost-made.Cost))
		}
		return "", ""
	case wire.Take, wire.Reserve:
		if s.Answer.Allowed {
			what = e.admit(s, s.Limit)
		}
		if s.Priority && s.served() {
			e.urgentHolds[string(s.Answer.Hold)] = s
			e.noteUrgent(s, s.Meters[0].Cost(s.price()))
		}
	default:
		return "", ""
	}
	most := e.balance
	if s.Limit.Credits && !s.Off {
		e.balance = s.Answer.Credits
	}
	if what == "" && e.balance > most {
		return WrongCredits, fmt.Sprintf("leaves %d credits, want at most %d", e.balance, most)
	}
	return OverAdmitted, what
}

// noteUrgent adds tokens with priority to each window that a sale may be in.
func (e *entitlement) noteUrgent(s *Sale, tokens int64) {
	first, _ := s.Meters[0].Window(s.From)
	last, _ := s.Meters[0].Window(s.To)
	if e.urgent[first] += tokens; last != first {
		e.urgent[last] += tokens
	}
}

func (e *entitlement) giveBack(tokens int64) {
	e.allowance, e.balance = max(0, e.allowance-tokens), e.balance+tokens
}

func (e *entitlement) admit(s *Sale, l *oracle.Limit) (what string) {
	cost := s.Meters[0].Cost(s.price())
	e.estimates[string(s.Answer.Hold)] = cost
	start, end := s.Meters[0].Window(s.From)
	if mayExceed := s.Shadow || l.Shadow || l.Overage || s.Answer.WaitMS > 0; mayExceed || s.To >= end || s.MayOverflow {
		return ""
	}
	if start != e.window {
		e.window, e.allowance = start, 0
	}
	left := max(0, l.Rate-e.allowance)
	covered := min(cost, left)
	if e.allowance += covered; l.Credits {
		left, e.balance = left+e.balance, e.balance-(cost-covered)
	}
	headroom := l.Headroom(s.Priority)
	if l.Credits && s.Postings { // takes with priority have used some of it
		headroom = max(0, headroom-e.urgent[start])
	}
	if cost > 0 && cost+headroom > left {
		return fmt.Sprintf("was allowed, but at most %d tokens were left, and %d are headroom", left, headroom)
	}
	return ""
}
