package fsm

import (
	"fmt"
	"math"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// makeHold applies a reserve or an acquire. loadBucket has read the bucket into m.current.
//
// The caller chooses the hold's id, so the same operation with the same id is a retry, even if the hold
// has ended. It is answered as a duplicate, with the current state of the bucket.
func (m *Machine) makeHold(op *api.Op, keyHash uint64) opError {
	b, res, cost := &m.current, &m.res, priceOf(op)
	tooHigh := cost.checkBurst(b.set)
	known, e := m.holds.isRetry(op, fingerprint(op, b.set, keyHash), m.stamp)
	switch {
	case e.failed():
		return e
	case known: // even if the policy has changed
		res.Duplicate = true
	case op.Kind == api.Reserve && !op.Hold.Slots && b.set.concurrency && !b.set.off:
		return errPermitRequired(b.set)
	case op.Kind == api.Acquire && !b.set.concurrency:
		return opError{api.InvalidRequest, fmt.Sprintf("policy %q has no concurrency limit, so it has no permits", b.set.name)}
	case b.set.enforced() && tooHigh.failed():
		return tooHigh
	case b.set.enforced() && !b.passes(cost):
		res.Status = api.StatusDenied
		b.describeDenial(res, cost, 0)
		return opError{}
	case !m.quota.Fits(m.caller, holdBytes+len(b.key)+len(op.Costs)):
		return errOverQuota
	default:
		h := &hold{
			id: op.Hold.ID, kind: op.Kind, cancelOnExpiry: op.Hold.CancelOnExpiry,
			uncharged: b.set.off || !b.passes(cost),
			set:       b.set, key: strings.Clone(b.key), keyHash: keyHash,
			cost: op.Cost, costs: api.Costs(strings.Clone(string(op.Costs))),
			createdAt: m.stamp, expires: m.expiry(op.Hold.TTL), caller: m.caller,
		}
		m.holds.add(h)
		if !h.uncharged {
			b.charge(cost, 0)
			m.store(b)
			m.holds.attachPermits(b)
		} else if b.set.shadow {
			res.Shadowed = true
		}
	}
	res.Status = api.StatusHeld
	m.outcome = api.HoldOutcome{ID: op.Hold.ID}
	res.Hold = &m.outcome
	if res.Shadowed && !tooHigh.failed() {
		b.describeDenial(res, cost, 0)
	} else {
		b.describe(res, 0)
	}
	return opError{}
}

// expiry returns the stamp ttl milliseconds from now.
func (m *Machine) expiry(ttl int64) uint64 {
	return m.stamp + min(uint64(ttl)*millisecond, math.MaxUint64-m.stamp)
}

func errPermitRequired(s *limitSet) opError {
	return opError{api.PermitRequired, fmt.Sprintf("policy %q limits concurrency, so it needs a permit", s.name)}
}

// errNotFromMemory returns the error for a lease or sync on a policy with a pool or a concurrency limit.
func errNotFromMemory(s *limitSet) opError {
	if s.concurrency {
		return errPermitRequired(s)
	}
	return opError{api.InvalidRequest, fmt.Sprintf("policy %q has a pool, so its tokens can't be spent from memory", s.name)}
}

// isRetry reports whether op repeats the operation that created the hold with its id. It fails if a different
// operation created that hold. fp is op's fingerprint.
func (hs *holdStore) isRetry(op *api.Op, fp, now uint64) (bool, opError) {
	var same bool // compare kinds too, because an attacker can craft equal fingerprints
	if n := hs.byID[op.Hold.ID]; n != nil {
		same = n.kind == op.Kind && n.fingerprint() == fp
	} else if r := hs.settled.find(op.Hold.ID, now); r != nil {
		same = op.Kind != api.Lease && r.fingerprint == fp // settled leases are never remembered
	} else {
		return false, opError{}
	}
	if !same {
		return false, opError{api.RequestIDReused, "the id of the hold was used for another operation, policy, key or cost"}
	}
	return true, opError{}
}

// applyOnHold applies an operation on an existing hold. The result is in m.res.
func (m *Machine) applyOnHold(op *api.Op) opError {
	if err := op.Check(); err != nil {
		p := api.AsProblem(err)
		return opError{p.Code, p.Detail}
	}
	if slot := op.Hold.ID.Slot(); !m.owned.has(slot) {
		return m.errNotOwned(slot)
	}
	m.res = api.Result{Limits: m.res.Limits[:0]}
	n := m.holds.byID[op.Hold.ID]
	if n != nil && n.expires <= m.stamp {
		m.expireHold(n)
		n = nil
	}
	if n == nil {
		return m.applyOnSettled(op)
	}
	wrongKind := (n.kind == api.Acquire) != actsOnPermit(op.Kind)
	needsReservation := op.Kind == api.Extend || op.Costs != ""
	switch {
	case wrongKind, n.kind == api.Lease && needsReservation:
		return errUnknownHold(op)
	case op.Kind == api.Renew, op.Kind == api.Extend:
		m.holds.renew(n, m.expiry(op.Hold.TTL))
		m.res.Status = api.StatusRenewed
	case n.kind == api.Lease:
		m.reportSettled(m.settleLease(n, op.Cost))
	case n.costs != "" && op.Cost != 0:
		return opError{api.InvalidRequest, "the reservation has a cost per limit, so commit it with costs"}
	default:
		if e := n.set.checkNames(op.Costs, n.costs); e.failed() {
			return e
		}
		m.reportSettled(m.settle(n, op.Kind, priceOf(op)))
	}
	return opError{}
}

// applyOnSettled applies an operation to a hold that has ended. It succeeds only if it repeats the operation
// that ended the hold.
func (m *Machine) applyOnSettled(op *api.Op) opError {
	r := m.holds.settled.find(op.Hold.ID, m.stamp)
	switch {
	case r == nil || r.permit != actsOnPermit(op.Kind):
		return errUnknownHold(op)
	case r.by != op.Kind || op.Kind == api.Settle && r.cost != priceOf(op).id():
		return opError{api.AlreadySettled, r.String()}
	}
	m.reportSettled(r)
	m.res.Duplicate = true
	return opError{}
}

func actsOnPermit(k api.Kind) bool { return k == api.Renew || k == api.Release }

func errUnknownHold(op *api.Op) opError {
	return opError{api.NotFound, op.Subject() + " is unknown: it never existed, it ended long ago, or its bucket was reset"}
}

// reportSettled writes the outcome of a settled hold to m.res.
func (m *Machine) reportSettled(r *settledHold) {
	if r.permit {
		m.res.Status = api.StatusReleased
		return
	}
	m.res.Status = api.StatusSettled
	m.outcome = api.HoldOutcome{Committed: r.committed, Refunded: r.refunded, Charged: r.charged}
	m.res.Hold = &m.outcome
}

// settle ends a hold and returns its record. cost is the final cost if by is api.Settle.
func (m *Machine) settle(n *holdNode, by api.Kind, cost price) *settledHold {
	r := settledHold{
		id: n.id, by: by, permit: n.kind == api.Acquire,
		fingerprint: n.fingerprint(), cost: cost.id(), at: m.stamp, caller: n.caller,
	}
	m.holds.remove(n, &m.sets)
	if n.kind == api.Reserve && !n.uncharged {
		m.settleReservation(n.hold, cost, &r)
	}
	m.holds.settled.add(r)
	return m.holds.settled.get(m.holds.settled.tail - 1)
}

// settleReservation changes the charge of h to final. It may put each limit up to one burst into debt. It
// records the actual charge in r. With per-limit costs, r describes the limit with the highest estimate.
func (m *Machine) settleReservation(h *hold, final price, r *settledHold) {
	r.committed = h.cost
	uniform := h.costs == "" && final.named == "" // all limits have the same cost
	if uniform && final.defaultCost == h.cost && h.set.warnings == nil {
		return
	}
	b := new(bucket)
	m.loadBucket(b, h.set, h.key, h.bucketHash())
	if uniform {
		final.defaultCost = min(final.defaultCost, h.cost+b.credit())
	}
	changed, highest := false, int64(-1)
	for i := range b.set.limits {
		l, estimate, cost := &b.set.limits[i], h.price().forLimit(b.set, i), final.defaultCost
		if final.named != "" {
			cost = final.named.Of(b.set.names[i], estimate)
		}
		var refunded, charged int64
		if cost < estimate {
			refunded = b.undoCharge(i, estimate-cost, h)
		} else if charged = cost - estimate; l.Algorithm != api.Concurrency {
			charged = min(charged, l.Credit(b.levels[i], b.at.Now))
			l.Charge(&b.levels[i], b.at, charged, 0)
		}
		changed = changed || refunded+charged > 0
		if estimate > highest || estimate == highest && refunded+charged > r.refunded+r.charged {
			highest, r.refunded, r.charged, r.committed = estimate, refunded, charged, estimate+charged-refunded
		}
	}
	if changed || h.set.warnings != nil {
		m.store(b)
	}
}

// expireHold settles an expired hold.
func (m *Machine) expireHold(n *holdNode) {
	if n.kind == api.Lease {
		m.expireLease(n)
		return
	}
	by, cost := api.Release, price{}
	switch {
	case n.kind == api.Acquire:
	case n.cancelOnExpiry:
		by = api.Cancel
	default:
		by, cost = api.Settle, n.price()
	}
	m.settle(n, by, cost).expired = true
}

// expireHolds settles at most budget expired holds, the oldest first.
func (m *Machine) expireHolds(budget int) {
	for ; budget > 0 && len(m.holds.byExpiry) > 0 && m.holds.byExpiry[0].expires <= m.stamp; budget-- {
		m.expireHold(m.holds.byExpiry[0])
	}
}
