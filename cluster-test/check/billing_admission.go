package check

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// CheckAdmissions checks the policy's first limit, a fixed window with keep. It finds requests that got more than the
// allowance and the credits, or that got the headroom without priority, and credits that could be spent twice.
// It also finds requests that got too much of a pool or too many permits, and takes of a batch that share a receipt.
func (t *BillingChecker) CheckAdmissions() (found Violations) {
	report := func(s *Sale, kind Kind, what string) {
		if what != "" {
			found.add(kind, "%s %s%s", s.Op, what, t.story(s.Key, &Listing{Return: s.Early}))
		}
	}
	for _, key := range t.Keys() {
		e, held := newEntitlement(), permits{expiries: map[string]uint64{}}
		for _, s := range t.sales[key] {
			kind, what := e.add(s)
			report(s, kind, what)
			report(s, OverAdmitted, held.add(s))
		}
	}
	pool, receipts := newEntitlement(), map[string]bool{}
	for _, s := range t.all {
		if s.Atomic != 0 && s.Postings && s.served() && s.Answer.Receipt != "" {
			if receipts[s.Answer.Receipt] {
				report(s, WrongUsage, "has the receipt of another take, so only one of them can be refunded")
			}
			receipts[s.Answer.Receipt] = true
		}
		if share := s.ofPool(); share != nil {
			if kind, what := pool.add(share); what != "" {
				report(s, kind, what+", in its pool")
			}
		}
	}
	return found
}

// ofPool returns the sale as if the first limit of its pool, a fixed window, were its only one; or nil if it doesn't
// concern a pool.
func (s *Sale) ofPool() *Sale {
	if s.Kind.ActsOnHold() {
		return s
	}
	i := slices.IndexFunc(s.Limits, func(l oracle.Limit) bool { return strings.HasPrefix(l.Name, "pool") })
	if i < 0 || s.Limits[i].Algorithm != wire.FixedWindow {
		return nil
	}
	share := *s
	share.Limits, share.Meters = s.Limits[i:], []oracle.Meter{s.Limits[i].AsMeter()}
	return &share
}

// permits has the permits that a key certainly holds. An open reservation holds one, too.
type permits struct {
	now      uint64            // cluster time of the last answer that had one
	restores int               // of its sale
	expiries map[string]uint64 // the earliest possible, by id
}

// add applies a sale, and returns what is wrong with it, or "".
func (p *permits) add(s *Sale) (what string) {
	id, ttl := string(s.holdID()), uint64(s.ttl())*1e6
	i := slices.IndexFunc(s.Limits, func(l oracle.Limit) bool { return l.Algorithm == wire.Concurrency })
	switch _, isHeld := p.expiries[id]; {
	case renews(s.Kind) && isHeld:
		p.expiries[id] = p.now + ttl
	case s.Kind.ActsOnHold():
		delete(p.expiries, id)
	case i >= 0 && s.buys() && s.Answer.Allowed && !s.Shadow && !s.MayOverflow:
		if s.Restores != p.restores {
			clear(p.expiries)
		}
		p.now, p.restores = s.Answer.Commit.TimeNS, s.Restores
		maps.DeleteFunc(p.expiries, func(_ string, expiry uint64) bool { return expiry <= p.now })
		if held := int64(len(p.expiries)); held >= s.Limits[i].Burst {
			what = fmt.Sprintf("was allowed, but %d of %d permits were held", held, s.Limits[i].Burst)
		}
		p.expiries[id] = p.now + ttl
	}
	return what
}

// CheckBatches finds atomic batches that were allowed only in part.
func CheckBatches(ops []*Op) (found Violations) {
	allowed := map[int64]bool{}
	for _, op := range ops {
		if op.Atomic == 0 || op.Outcome != Done {
			continue
		}
		if others, seen := allowed[op.Atomic]; seen && others != op.Answer.Allowed {
			found.add(OverAdmitted, "%s is in an atomic batch that was allowed only in part", op)
		}
		allowed[op.Atomic] = op.Answer.Allowed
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

func newEntitlement() *entitlement {
	return &entitlement{estimates: map[string]int64{}, urgent: map[int64]int64{}, urgentHolds: map[string]*Sale{}}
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
	case wire.Take, wire.Reserve, wire.Acquire:
		if s.Answer.Allowed {
			what = e.admit(s, &s.Limits[0])
		}
		if s.Priority && s.served() {
			e.urgentHolds[string(s.Answer.Hold)] = s
			e.noteUrgent(s, s.Meters[0].Cost(s.price()))
		}
	default:
		return "", ""
	}
	most := e.balance
	if s.Limits[0].Credits && !s.Off && !s.HidesCredits {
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
