package bucket

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Settlement is what the end of a reservation or a lease has done to a bucket.
type Settlement struct {
	wire.HoldResult       // without ID and Granted
	Changed         bool  // any level has; only for a reservation
	Due             int64 // what the key's wallet must pay

	// Package accounting settles the billed limits first, and says here what each has got back or was charged.
	Refunds, Charges PerLimit

	SparedParked bool // a parked level had no room for all of a higher cost

	Change Change

	unpaid map[string]int64 // what the other limits weren't charged

	levels, unused PerLimit // the memory of Change
}

// Begin prepares s for the end of a hold.
func (s *Settlement) Begin(h *Hold) {
	*s = Settlement{}
	s.Change = Change{Levels: &s.levels, Hold: h, Unused: &s.unused}
}

// Unpaid returns the part of a reservation's final price that some limits were not charged.
func (s *Settlement) Unpaid() wire.Costs { return wire.NewCosts(s.unpaid) }

func (s *Settlement) noteUnpaid(limit string, tokens int64) {
	if tokens <= 0 {
		return
	}
	if s.unpaid == nil {
		s.unpaid = map[string]int64{}
	}
	s.unpaid[limit] = tokens
}

// Returned says what has come back from a [Payment].
type Returned struct {
	Given        int64 // the tokens that the key can use again
	ForAllowance int64 // what remains for the allowance that the payment had used
}

// SettleReservation changes the charge of h to final. It may put each limit up to one burst into debt. The caller must first
// call [Settlement.Begin], and settle the billed limits. In format 4, it must return the credits that h hasn't used.
//
// For example, a limit with a burst of 100 has 80 left after a reservation of 20. A final cost of 5 refunds 15. A
// final cost of 500 charges only 180 more, which leaves a debt of 100, so 200 are committed. The ledger gets all 500.
//
// If all limits have the same cost, the limit with the least room caps the charge for all of them. With per-limit
// costs, each is capped separately, and the result describes the limit with the highest estimate. In a tie, it describes
// the one that changed most.
func (b *Bucket) SettleReservation(h *Hold, final Price, credits Returned, into *Settlement) {
	s := b.Set
	into.Committed = h.Cost
	capped := final
	if h.Costs == "" && final.Named == "" {
		capped.Cost = min(final.Cost, h.Cost+b.maxCharge())
	}
	onlyTokens := s.HasTokens && formats.SettledInTokens.In(s.Format)
	highest := int64(-1)
	for i, name := range s.Names {
		if onlyTokens && s.Limits[i].CountsPermits() {
			continue
		}
		estimate := h.Price().ForLimit(s, i)
		cost := capped.Instead(name, estimate)
		if b.DrawsOnCredits(i) { // credits have no cap
			cost = final.Instead(name, estimate)
		}

		var refunded, charged int64
		hasDrawn := h.Paid.Draws != nil && h.Set.IndexOf(name) == h.Set.CreditLimit
		switch {
		case s.Billed.Has(i):
			refunded, charged = into.Refunds[i], into.Charges[i]
		case h.Uncharged:
			estimate = 0
		case cost >= estimate && b.DrawsOnCredits(i):
			charged, into.Due = cost-estimate, b.Spend(cost-estimate)
		case cost >= estimate:
			charged = b.chargeCapped(i, cost-estimate)
			into.noteUnpaid(name, final.Instead(name, estimate)-estimate-charged)
		case hasDrawn:
			refunded = credits.Given + b.undoHold(i, credits.ForAllowance, h)
		default:
			into.unused[i] = estimate - cost
			refunded = b.undoHold(i, into.unused[i], h)
		}
		into.levels[i] = charged - refunded
		into.Changed = into.Changed || refunded+charged > 0

		if s.IsShadow(i) {
			if cost >= estimate { // it counts what it had no room for, too
				into.levels[i] = cost - estimate
			}
			continue
		}
		changesMost := refunded+charged > into.Refunded+into.Charged
		if estimate > highest || estimate == highest && changesMost {
			highest = estimate
			into.Refunded, into.Charged, into.Committed = refunded, charged, estimate+charged-refunded
		}
	}
}

// SettleLease gives back what a lease hasn't spent, or charges what it has spent beyond its tokens. b must no longer have
// the lease.
func (b *Bucket) SettleLease(h *Hold, spent int64, into *Settlement) {
	into.Begin(h)
	b.EndLease(h, min(spent, h.Cost))
	if spent < h.Cost {
		into.Refunded = h.Cost - spent
		for i := range b.Set.Limits {
			b.Set.Limits[i].ReturnLeased(&b.Levels[i], into.Refunded)
		}
		b.clampAll()
	} else if excess := min(spent-h.Cost, b.maxCharge()); excess > 0 {
		into.Charged = excess
		b.chargeSpent(Uniform(excess), 0)
	}
	into.Committed = h.Cost + into.Charged - into.Refunded
	for i := range b.Set.Limits {
		into.levels[i], into.unused[i] = into.Charged-into.Refunded, into.Refunded
	}
}

// EndLease calls [algorithm.Limit.EndLease] for each level with moves.
func (b *Bucket) EndLease(h *Hold, spent int64) {
	for i := range b.Set.Limits {
		if level := &b.Levels[i]; level.HasMoves() {
			b.Set.Limits[i].EndLease(level, b.At, b.At.ShiftTo(h.CreatedAt).Wall, spent, h.Cost-spent)
		}
	}
}

// StatedCost returns the final cost of a hold as one number. With costs per limit, it is that of the limit with the
// highest estimate, and in a tie the one that changes most.
func (h *Hold) StatedCost(final Price) (stated int64) {
	s := h.Set
	highest, change := int64(-1), int64(0)
	for i, name := range s.Names {
		if s.IsShadow(i) || s.HasTokens && s.Limits[i].CountsPermits() {
			continue
		}
		estimate := h.Price().Of(name)
		cost := final.Instead(name, estimate)
		diff := max(cost-estimate, estimate-cost)
		if estimate > highest || estimate == highest && diff > change {
			highest, change, stated = estimate, diff, cost
		}
	}
	return stated
}

// undoHold undoes part of h's charge to limit i, and returns how many tokens it gave back.
func (b *Bucket) undoHold(i int, tokens int64, h *Hold) (given int64) {
	j := h.Set.IndexOf(b.Set.Names[i])
	if j < 0 || h.Unpaid.Has(j) {
		return 0
	}
	return b.UndoCharge(i, tokens, &h.Set.Current().Limits[j], h.CreatedAt)
}

// chargeCapped charges limit i up to a debt of one burst, and returns how many tokens it charged. A
// concurrency limit has no tokens, so it accepts any number.
func (b *Bucket) chargeCapped(i int, tokens int64) (charged int64) {
	if l := &b.Set.Limits[i]; !l.CountsPermits() {
		tokens = min(tokens, l.MaxChargeAfter(&b.Levels[i], b.At, b.queuedFor(i)))
		l.Charge(&b.Levels[i], b.At, tokens, 0)
	}
	return tokens
}

// maxCharge returns how many tokens can be charged to every limit, including as debt. Concurrency limits
// and billed ones don't count.
func (b *Bucket) maxCharge() int64 {
	least := int64(api.MaxCost)
	for i := range b.Set.Limits {
		if b.Set.enforcesTokens(i) && !b.DrawsOnCredits(i) && !b.Set.Billed.Has(i) {
			least = min(least, b.Set.Limits[i].MaxChargeAfter(&b.Levels[i], b.At, b.queuedFor(i)))
		}
	}
	return least
}
