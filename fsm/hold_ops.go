package fsm

import (
	"fmt"
	"math"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// makeHold applies a reserve or an acquire. fetch has read the bucket into m.b.
//
// The caller chose the id of the hold. So the same operation with the same id is a repetition,
// also if the hold has ended. It is answered as a duplicate, with the current state of the
// bucket.
func (m *Buckets) makeHold(op *api.Op, keyHash uint64, hash uint64, where place) opError {
	b, res, cost := &m.b, &m.res, priceOf(op)
	tooHigh := cost.tooHigh(b.set)
	known, e := m.holds.known(op, fingerprint(op, b.set, keyHash), m.stamp)
	switch {
	case e.code != "":
		return e
	case known: // even if the policy has changed
		res.Duplicate = true
	case op.Kind == api.Reserve && !op.Hold.Slots && b.set.concurrency && !b.set.off:
		return permitRequired(b.set)
	case op.Kind == api.Acquire && !b.set.concurrency:
		return opError{api.InvalidRequest, fmt.Sprintf("policy %q has no concurrency limit, so it has no permits", b.set.name)}
	case !b.set.off && !b.set.shadow && tooHigh.code != "":
		return tooHigh
	case !b.set.off && !b.set.shadow && !b.passes(cost):
		res.Status = api.StatusDenied
		b.describeDenial(res, cost, 0)
		return opError{}
	case !m.quota.Fits(m.caller, holdBytes+len(op.Key)+len(op.Costs)):
		return overQuota
	default:
		h := &hold{
			id: op.Hold.ID, kind: op.Kind, cancel: op.Hold.CancelOnExpiry,
			free: b.set.off || !b.passes(cost),
			set:  b.set, key: strings.Clone(op.Key), keyHash: keyHash, cost: op.Cost, costs: api.Costs(strings.Clone(string(op.Costs))),
			createdAt: m.stamp, expires: m.expiry(op.Hold.TTL), caller: m.caller,
		}
		if m.holds.add(h); !h.free {
			b.charge(cost, 0)
			m.store(hash, where, op.Key, b)
			m.holds.countPermits(b, op.Key)
		} else if b.set.shadow {
			res.Shadowed = true
		}
	}
	res.Status = api.StatusHeld
	m.held = api.HoldOutcome{ID: op.Hold.ID}
	res.Hold = &m.held
	if res.Shadowed && tooHigh.code == "" {
		b.describeDenial(res, cost, 0)
	} else {
		b.describe(res, 0)
	}
	return opError{}
}

// expiry returns when a hold expires that is made or renewed now for ttl milliseconds.
func (m *Buckets) expiry(ttl int64) uint64 {
	return m.stamp + min(uint64(ttl)*1_000_000, math.MaxUint64-m.stamp)
}

func permitRequired(s *set) opError {
	return opError{api.PermitRequired, fmt.Sprintf("policy %q limits concurrency, so it needs a permit", s.name)}
}

// notFromMemory returns the error for a lease or sync on a policy with a pool or a concurrency limit.
func notFromMemory(s *set) opError {
	if s.concurrency {
		return permitRequired(s)
	}
	return opError{api.InvalidRequest, fmt.Sprintf("policy %q has a pool, so its tokens can't be spent from memory", s.name)}
}

// known reports whether op repeats the operation that made the hold with its id. It fails if
// another operation made it. print is the fingerprint of op.
func (t *holds) known(op *api.Op, fp, now uint64) (known bool, e opError) {
	var same bool // also compares the kinds, because somebody may craft equal fingerprints
	if n := t.byID[op.Hold.ID]; n != nil {
		same = n.kind == op.Kind && n.print() == fp
	} else if r := t.settled.find(op.Hold.ID, now); r != nil {
		same = op.Kind != api.Lease && r.fingerprint == fp // r is not the end of a lease
	} else {
		return false, opError{}
	}
	if !same {
		return false, opError{api.RequestIDReused, "the id of the hold was used for another operation, policy, key or cost"}
	}
	return true, opError{}
}

// applyOnHold applies an operation on an existing hold. The result is in m.res.
func (m *Buckets) applyOnHold(op *api.Op) opError {
	if err := op.Check(); err != nil {
		p := api.AsProblem(err)
		return opError{p.Code, p.Detail}
	}
	if slot := op.Hold.ID.Slot(); !m.owned.has(slot) {
		return m.notOwned(slot)
	}
	m.res = api.Result{Limits: m.res.Limits[:0]}
	n := m.holds.byID[op.Hold.ID]
	if n != nil && n.expires <= m.stamp {
		m.expireHold(n)
		n = nil
	}
	if n == nil {
		return m.applyOnEnd(op)
	}
	switch {
	case (n.kind == api.Acquire) != ofPermit(op.Kind), n.kind == api.Lease && (op.Kind == api.Extend || op.Costs != ""):
		return unknownHold(op)
	case op.Kind == api.Renew, op.Kind == api.Extend:
		m.holds.renew(n, m.expiry(op.Hold.TTL))
		m.res.Status = api.StatusRenewed
	case n.kind == api.Lease:
		m.answerEnd(m.settleLease(n, op.Cost))
	case n.costs != "" && op.Cost != 0:
		return opError{api.InvalidRequest, "the reservation has a cost per limit, so commit it with costs"}
	default:
		if e := n.set.checkNames(op.Costs, n.costs); e.code != "" {
			return e
		}
		m.answerEnd(m.settle(n, op.Kind, priceOf(op)))
	}
	return opError{}
}

// applyOnEnd applies an operation on a hold that has ended. It succeeds only if it repeats the
// operation that ended the hold.
func (m *Buckets) applyOnEnd(op *api.Op) opError {
	r := m.holds.settled.find(op.Hold.ID, m.stamp)
	switch {
	case r == nil || r.permit != ofPermit(op.Kind):
		return unknownHold(op)
	case r.by != op.Kind || op.Kind == api.Settle && r.cost != priceOf(op).id():
		return opError{api.AlreadySettled, r.String()}
	}
	m.answerEnd(r)
	m.res.Duplicate = true
	return opError{}
}

func ofPermit(k api.Kind) bool { return k == api.Renew || k == api.Release }

func unknownHold(op *api.Op) opError {
	return opError{api.NotFound, op.Subject() + " is unknown: it never existed, it ended long ago, or its bucket was reset"}
}

// String says how the hold ended.
func (r *settledHold) String() string {
	switch {
	case r.permit && r.expiry:
		return "the permit has expired"
	case r.permit:
		return "the permit was released"
	case r.by == api.Cancel && r.expiry:
		return "the reservation has expired and was cancelled"
	case r.by == api.Cancel:
		return "the reservation was cancelled"
	case r.cost < 0 && r.expiry:
		return "the reservation has expired and was committed with its costs"
	case r.cost < 0:
		return "the reservation was committed with other costs"
	case r.expiry:
		return fmt.Sprintf("the reservation has expired and was committed with its cost of %d", r.cost)
	}
	return fmt.Sprintf("the reservation was committed with a cost of %d", r.cost)
}

// answerEnd makes the end of a hold the result.
func (m *Buckets) answerEnd(r *settledHold) {
	if r.permit {
		m.res.Status = api.StatusReleased
		return
	}
	m.res.Status = api.StatusSettled
	m.held = api.HoldOutcome{Committed: r.committed, Refunded: r.refunded, Charged: r.charged}
	m.res.Hold = &m.held
}

// settle ends a hold, and returns what is remembered of it. cost is that of a Settle operation.
func (m *Buckets) settle(n *holdNode, by api.Kind, cost price) *settledHold {
	r := settledHold{id: n.id, by: by, permit: n.kind == api.Acquire, fingerprint: n.print(), cost: cost.id(), at: m.stamp, caller: n.caller}
	m.holds.remove(n, &m.sets)
	if n.kind == api.Reserve && !n.free {
		m.settleReservation(n.hold, cost, &r)
	}
	m.holds.settled.add(r)
	return m.holds.settled.get(m.holds.settled.tail - 1)
}

// settleReservation changes the charge of h to final. It may charge each limit into debt, by at most one
// burst. r gets what was really charged. With costs per limit, that is for the limit with the highest estimate.
func (m *Buckets) settleReservation(h *hold, final price, r *settledHold) {
	r.committed = h.cost
	same := h.costs == "" && final.named == "" // for all limits
	if same && final.rest == h.cost && h.set.warnings == nil {
		return
	}
	b, hash := &m.b, h.bucketHash()
	where := m.fetch(b, hash, h.key, h.set)
	if same {
		final.rest = min(final.rest, h.cost+b.credit())
	}
	changed, highest := false, int64(-1)
	for i := range b.set.limits {
		l, estimate, cost := &b.set.limits[i], h.price().of(b.set, i), final.rest
		if final.named != "" {
			cost = final.named.Of(b.set.names[i], estimate)
		}
		var refunded, charged int64
		if cost < estimate {
			refunded = b.giveBack(i, estimate-cost, h)
		} else if charged = cost - estimate; l.algorithm != api.Concurrency {
			charged = min(charged, l.credit(b.levels[i], b.at.now))
			l.charge(&b.levels[i], b.at, charged, 0)
		}
		changed = changed || refunded+charged > 0
		if estimate > highest || estimate == highest && refunded+charged > r.refunded+r.charged {
			highest, r.refunded, r.charged, r.committed = estimate, refunded, charged, estimate+charged-refunded
		}
	}
	if changed || h.set.warnings != nil {
		m.store(hash, where, h.key, b)
	}
}

// expireHold settles an expired hold.
func (m *Buckets) expireHold(n *holdNode) {
	if n.kind == api.Lease {
		m.expireLease(n)
		return
	}
	by, cost := api.Release, price{}
	switch {
	case n.kind == api.Acquire:
	case n.cancel:
		by = api.Cancel
	default:
		by, cost = api.Settle, n.price()
	}
	m.settle(n, by, cost).expiry = true
}

// expireHolds settles at most budget expired holds, the oldest first.
func (m *Buckets) expireHolds(budget int) {
	for ; budget > 0 && len(m.holds.due) > 0 && m.holds.due[0].expires <= m.stamp; budget-- {
		m.expireHold(m.holds.due[0])
	}
}
