package fsm

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/wire"
)

// grantHold applies a reserve or an acquire.
//
// The caller chooses the hold's id, so the same operation with the same id is a retry, even if the hold
// has ended. It is answered as a duplicate, with the current state of the bucket.
func (m *Machine) grantHold(op *operation, b *bucket, res *result) opError {
	p := priceOf(&op.Op)
	burstErr := op.checkBurst(b.set)
	isRetry, e := m.isRetry(op)
	var unpaid limitMask
	switch {
	case e.failed():
		return e
	case isRetry: // even if the policy has changed
		res.Duplicate = true
	case op.Kind == wire.Reserve && op.Hold.NoPermit && b.set.needsPermit && !b.set.off && !b.set.denies:
		return errPermitRequired(b.set)
	case op.Kind == wire.Acquire && !b.set.needsPermit && !b.set.denies && !op.isBudget():
		return errNoPermits(b.set)
	case b.set.enforced() && burstErr.failed():
		return burstErr
	case b.set.enforced() && !b.allows(p):
		res.Status = wire.StatusDenied
		b.describeDenial(res, p, 0)
		return opError{}
	case !op.isBudget() && !m.callerMemory.Fits(op.caller, op.holdBytes(b)): // budgets have been checked together
		return errOverQuota
	default:
		h := m.newHold(op, b)
		h.uncharged = b.set.off || !b.allows(p)
		m.recordHold(op, b, h, res)
		if !h.uncharged {
			unpaid = b.unpaid(p)
			b.charge(p, 0)
			m.payHold(b, h)
		}
		h.unpaid = unpaid
		m.addHold(h)
		if !h.uncharged {
			m.storeBucket(b)
			m.tallyPrice(b, p)
			m.holds.attachPermits(b)
		} else if b.set.shadow {
			res.Shadowed = true
		}
	}
	res.Status = wire.StatusHeld
	res.holdResult.ID = op.Hold.ID
	if res.Shadowed {
		b.describeDenialOfAnyCost(res, p, 0)
	} else {
		b.describeWithoutRetry(res)
		b.describeUnpaid(res, p, unpaid)
	}
	return opError{}
}

// holdBytes returns how much of its caller's quota the hold of op needs.
func (op *operation) holdBytes(b *bucket) int { return holdBytes + len(b.key) + len(op.Costs) }

// newHold returns the hold that op asks for.
func (m *Machine) newHold(op *operation, b *bucket) *hold {
	return &hold{
		Entry: holds.Entry{
			ID: op.holdID(), Bucket: b.set.nameOf(strings.Clone(b.key)), Cost: op.Cost, Expires: m.expiryAfter(op.Hold.TTLMS),
		},
		kind: op.Kind, cancelOnExpiry: op.Hold.CancelOnExpiry, budget: op.Budget,
		edition: b.edition, keyHash: op.keyHash,
		costs:     wire.Costs(strings.Clone(string(op.Costs))),
		createdAt: m.stamp, wall: b.at.Wall, caller: op.caller,
	}
}

// expiryAfter returns the stamp at which a hold that begins now expires.
func (m *Machine) expiryAfter(ttlMS int64) uint64 {
	return m.stamp + min(uint64(ttlMS)*millisecond, math.MaxUint64-m.stamp)
}

func errNoPermits(s *limitSet) opError {
	return opErrorf(api.InvalidRequest, "policy %q has no concurrency limit, so it has no permits", s.policyName)
}

func errPermitRequired(s *limitSet) opError {
	return opErrorf(api.PermitRequired, "policy %q limits concurrency, so it needs a permit", s.policyName)
}

// errNotFromMemory returns the error for a lease or sync with limits that need the store.
func errNotFromMemory(s *limitSet) opError {
	if s.needsPermit {
		return errPermitRequired(s)
	}
	if !s.pooled {
		return opErrorf(api.InvalidRequest, "policy %q has credits or headroom, so its tokens can't be leased", s.policyName)
	}
	return opErrorf(api.InvalidRequest, "policy %q has a pool, so its tokens can't be spent from memory", s.policyName)
}

// isRetry reports whether op repeats the operation that created the hold with its id. It fails if a different
// operation created that hold.
func (m *Machine) isRetry(op *operation) (bool, opError) {
	var same bool // compare kinds too, because an attacker can craft equal fingerprints
	if live := m.holds.Get(op.holdID()); live != nil {
		same = live.kind == op.Kind && live.fingerprint() == op.fingerprint()
	} else if ended := m.settled.Find(op.holdID(), m.stamp); ended != nil {
		same = op.Kind != wire.Lease && ended.Fingerprint == op.fingerprint() // settled leases are never remembered
	} else {
		return false, opError{}
	}
	if !same {
		return false, opError{api.RequestIDReused,
			"the id of the hold was used for another operation, policy, key or cost"}
	}
	return true, opError{}
}

// applyToHold applies an operation on an existing hold.
func (m *Machine) applyToHold(op *operation, res *result) opError {
	if err := op.Check(); err != nil {
		return opErrorOf(err)
	}
	if slot := op.Hold.ID.Slot(); !m.owned.has(slot) {
		return m.errNotOwned(slot)
	}
	live := m.firstHold(op.Hold.ID)
	for ; live != nil && live.Expires <= m.stamp; live = m.firstHold(op.Hold.ID) { // a lease may lapse first
		m.expireHold(live)
	}
	if live == nil {
		return m.applyToSettled(op, res)
	}
	wrongKind := (live.kind == wire.Acquire) != actsOnPermit(op.Kind)
	needsReservation := op.Kind == wire.RenewReservation || op.Costs != ""
	switch {
	case wrongKind, live.kind == wire.Lease && needsReservation:
		return errUnknownHold(op)
	case op.Kind == wire.RenewPermit, op.Kind == wire.RenewReservation:
		for _, h := range m.holdsWith(live) {
			m.replaceHold(h, func(h *hold) { h.Expires = m.expiryAfter(op.Hold.TTLMS) })
		}
		res.Status = wire.StatusRenewed
	case live.kind == wire.Lease:
		res.reportSettled(m.settleLease(live, op.Cost))
	case live.costs != "" && op.Cost != 0:
		return opError{api.InvalidRequest, "the reservation has a cost per limit, so commit it with costs"}
	default:
		var sets []*limitSet
		for _, h := range m.holdsWith(live) {
			sets = append(sets, h.set)
		}
		isWhole := len(sets) >= int(live.budget.Count) // a purge may have removed a budget
		if e := checkNames(op.Costs, live.costs, sets...); e.failed() && isWhole {
			return e
		}
		res.reportSettled(m.settle(live, op.Kind, priceOf(&op.Op)))
	}
	return opError{}
}

// applyToSettled applies an operation to a hold that has ended. It succeeds only if it repeats the operation
// that ended the hold.
func (m *Machine) applyToSettled(op *operation, res *result) opError {
	ended := m.settled.Find(op.Hold.ID, m.stamp)
	switch {
	case ended == nil || ended.IsPermit() != actsOnPermit(op.Kind):
		return errUnknownHold(op)
	case ended.EndedBy != op.Kind || op.Kind == wire.CommitHold && ended.FinalPrice != priceOf(&op.Op).id():
		return opError{api.AlreadySettled, ended.String()}
	}
	res.reportSettled(ended)
	res.Duplicate = true
	return opError{}
}

func actsOnPermit(k wire.Kind) bool { return k == wire.RenewPermit || k == wire.ReleasePermit }

func errUnknownHold(op *operation) opError {
	return opError{api.NotFound,
		op.Subject() + " is unknown: it never existed, it ended long ago, or its bucket was reset"}
}

// reportSettled writes the outcome of a settled hold to res.
func (res *result) reportSettled(ended *holds.Settled) {
	if ended.IsPermit() {
		res.Status = wire.StatusReleased
		return
	}
	res.Status = wire.StatusSettled
	res.holdResult = wire.HoldResult{Committed: ended.Committed, Refunded: ended.Refunded, Charged: ended.Charged}
}

// settle ends a hold with those of its other budgets, and returns how it ended, with the numbers of the budget that
// ranks highest. p is the final price if by is wire.CommitHold.
func (m *Machine) settle(live *hold, by wire.Kind, p price) (first *holds.Settled) {
	var best [4]int64
	for _, h := range m.holdsWith(live) {
		ended := holds.Settled{
			ID: h.ID, EndedBy: by, Fingerprint: h.fingerprint(), FinalPrice: p.id(), EndedAt: m.stamp, Caller: h.caller,
		}
		if first == nil {
			ended.ID = h.callersID()
		}
		m.removeHold(h)
		if h.kind == wire.Reserve {
			if !h.uncharged {
				m.settleReservation(h, p, &ended)
			} else if h.wasReset && h.set.creditLimit >= 0 {
				m.settleAfterReset(h, p)
			}
			m.recordSettled(h, p, &ended)
		}
		first = cmp.Or(first, m.settled.Add(ended))
		if rank := h.rank(&ended); slices.Compare(rank[:], best[:]) > 0 {
			best = rank
			first.Committed, first.Refunded, first.Charged = ended.Committed, ended.Refunded, ended.Charged
		}
	}
	return first
}

// settleReservation changes the charge of h to final, and records the actual charge in ended. It may put each limit
// up to one burst into debt.
//
// For example, a limit with a burst of 100 has 80 left after a reservation of 20. A final cost of 5 refunds 15. A
// final cost of 500 charges only 180 more, which leaves a debt of 100, so 200 are committed. The ledger gets
// all 500; see [Machine.recordSettled].
//
// If all limits have the same cost, the limit with the least room caps the charge for all of them. With per-limit
// costs, each is capped separately, and ended describes the limit with the highest estimate. In a tie, it describes
// the one that changed most.
func (m *Machine) settleReservation(h *hold, final price, ended *holds.Settled) {
	ended.Committed = h.Cost
	uniform := h.costs == "" && final.named == ""
	// Open reservations don't count toward warn_at. This one counts now, so store the bucket even if its cost is
	// unchanged.
	mayWarn := h.set.warnings != nil
	if uniform && final.defaultCost == h.Cost && !mayWarn {
		return
	}
	b := new(bucket)
	m.loadBucketOf(b, h)
	stated := final // credits have no cap
	returned, forAllowance := m.undoHoldPayment(b, h, final)
	if uniform {
		final.defaultCost = min(final.defaultCost, h.Cost+b.maxCharge())
	}
	changed, highest := false, int64(-1)
	var unused, levelChange, extra perLimit
	for i, name := range b.set.limitNames {
		if b.set.limits[i].CountsPermits() && b.set.hasTokens && b.set.format >= 3 {
			continue // ended must describe a limit that was charged
		}
		estimate := h.price().forLimit(b.set, i)
		cost := final.instead(name, estimate)
		if b.drawsOnCredits(i) {
			cost = stated.instead(name, estimate)
		}
		var refunded, charged int64
		if cost < estimate && h.paid.draws != nil && h.set.indexOf(name) == h.set.creditLimit {
			refunded = returned + b.undoHold(i, forAllowance, h)
		} else if cost < estimate {
			unused[i] = estimate - cost
			refunded = b.undoHold(i, unused[i], h)
		} else {
			charged = b.chargeCapped(i, cost-estimate)
			if b.set.isShadow(i) {
				extra[i] = cost - estimate - charged
			}
		}
		levelChange[i] = charged - refunded
		changed = changed || refunded+charged > 0
		if b.set.isShadow(i) {
			continue
		}
		if estimate > highest || estimate == highest && refunded+charged > ended.Refunded+ended.Charged {
			highest = estimate
			ended.Refunded = refunded
			ended.Charged = charged
			ended.Committed = estimate + charged - refunded
		}
	}
	if changed || mayWarn || h.paid.draws != nil {
		m.payCredits(b, m.madeAt(h))
		m.attachCredits(b) // what the allowance has got back pays a debt first
		m.storeBucket(b)
	}
	for i := range b.set.numKeyLimits {
		if unused[i] > 0 {
			m.tallyGiveBack(b, i, h, unused[i], -levelChange[i])
		} else {
			m.tallyTokens(b, i, levelChange[i]+extra[i])
		}
	}
}

// expireHold settles an expired hold.
func (m *Machine) expireHold(live *hold) {
	if live.kind == wire.Lease {
		m.expireLease(live)
		return
	}
	by, p := wire.ReleasePermit, price{}
	switch {
	case live.kind == wire.Acquire:
	case live.cancelOnExpiry:
		by = wire.CancelReservation
	default:
		by, p = wire.CommitHold, live.price()
	}
	m.settle(live, by, p).Expired = true
}

// expireHolds settles at most budget expired holds, the oldest first.
func (m *Machine) expireHolds(budget int) {
	for ; budget > 0 && m.holds.FirstExpired(m.stamp) != nil; budget-- {
		m.expireHold(m.holds.FirstExpired(m.stamp))
	}
}
