package fsm

import (
	"math"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/tokenmath"
	"github.com/rlstore/rlstore/internal/wire"
)

// take applies a take and describes the bucket in res. It reports whether b has changed. burstErr is the error for
// a cost that exceeds a burst. The caller checks that, because an atomic batch adds up its costs.
func (b *bucket) take(op *wire.Op, res *result, burstErr opError) (changed bool, e opError) {
	res.Status = wire.StatusAllowed
	p := priceOf(op)
	switch {
	case b.set.off:
		b.describeWithoutRetry(res)
		return false, opError{}
	case b.set.needsPermit && !b.set.denies:
		return false, errPermitRequired(b.set)
	case b.blockedFor > 0 && (op.Overdraw || !burstErr.failed()):
		b.deny(res, p, 0)
		return false, opError{}
	case op.Overdraw && op.Rejects && (b.set.hasReceipts() || b.set.headroom != nil) && !b.allows(p):
		b.deny(res, p, 0)
		return false, opError{}
	case op.Overdraw && !b.allows(p):
		exhausted := b.exhausted(p)
		for i := range b.set.limits {
			if n := p.forLimit(b.set, i); b.drawsOnCredits(i) {
				b.spend(n)
			} else {
				b.set.limits[i].Overdraw(&b.levels[i], b.at, n)
			}
		}
		if b.set.format < 3 {
			p.defaultCost = min(op.Cost, b.set.minBurst)
		}
		b.deny(res, p, 0)
		res.exhausted = exhausted
		return true, opError{}
	case burstErr.failed() && !b.set.shadow:
		return false, burstErr
	case burstErr.failed():
		res.Shadowed = true
		b.describeDenialOfAnyCost(res, p, op.MaxWaitMS)
		return false, opError{}
	}
	// A take that passes borrows nothing, so its charge succeeds.
	wait, unpaid := uint64(0), b.unpaid(p)
	ok := b.allows(p) && b.charge(p, 0)
	if !ok && op.MaxWaitMS != 0 {
		wait, ok = b.borrow(p, op.MaxWaitMS)
	}
	if ok {
		res.WaitUS, res.paid, res.unpaid = wire.CeilMicros(wait), true, unpaid
		b.describeWithoutRetry(res)
		b.describeUnpaid(res, p, unpaid)
		return true, opError{}
	}
	b.deny(res, p, op.MaxWaitMS)
	return false, opError{}
}

// deny marks res as denied, or as shadowed in shadow mode.
func (b *bucket) deny(res *result, p price, maxWaitMS int64) {
	res.Shadowed = b.set.shadow
	if !res.Shadowed {
		res.Status = wire.StatusDenied
	}
	b.describeDenial(res, p, maxWaitMS)
}

// peek describes the bucket in res, for a take of op.Cost.
func (b *bucket) peek(op *operation, res *result) opError {
	res.Status = wire.StatusState
	switch e := op.checkBurst(b.set); {
	case e.failed() && b.set.enforced():
		return e
	case e.failed(): // the take would pass
		b.describeWithoutRetry(res)
	case op.Cost > 0 && !b.allows(uniformPrice(op.Cost)):
		b.describeDenial(res, uniformPrice(op.Cost), 0)
	default:
		b.describePeek(op, res, max(1, op.Cost))
	}
	return opError{}
}

// describePeek is like describeForCost. But budgets are compared by their binding limits, so there the longest wait binds.
func (b *bucket) describePeek(op *operation, res *result, cost int64) {
	if op.isBudget() && !b.allows(uniformPrice(cost)) {
		b.describeDenial(res, uniformPrice(cost), 0)
	} else {
		b.describeForCost(res, cost)
	}
}

// sync charges tokens that a caller has already spent from memory, and describes the bucket in res.
func (b *bucket) sync(op *operation, res *result) (changed bool, e opError) {
	if (b.set.needsPermit || b.set.pooled) && !b.set.off {
		return false, errNotFromMemory(b.set)
	}
	res.Status = wire.StatusState
	changed = op.Cost > 0 && !b.set.off
	if changed {
		b.chargeSpent(op.Cost, op.SpentAt)
	}
	b.describeForCost(res, 1)
	return changed, opError{}
}

// describeForCost writes the values of every limit to res. The binding limit is the one with the
// fewest tokens relative to its burst; the first wins a tie. RetryAfter is the wait for a take of nextCost
// tokens, or 0 if nextCost is 0.
func (b *bucket) describeForCost(res *result, nextCost int64) {
	res.Limits, res.Credits = res.Limits[:0], b.credits.balance
	least := int64(math.MinInt64) // tokens left in the binding limit, once there is one
	for i := range b.set.limits {
		left := b.left(i)
		var retry uint64
		if nextCost != 0 {
			retry = b.cappedWait(i, nextCost) // a shadow limit may be smaller
		}
		res.Limits = append(res.Limits, wire.LimitValues{
			Remaining:    min(max(0, left), api.MaxCost),
			RetryAfterUS: wire.CeilMicros(retry),
			ResetAfterUS: wire.CeilMicros(b.untilFresh(i)),
		})
		if b.set.isShadow(i) {
			continue
		}
		if least == math.MinInt64 || tokenmath.Tighter(left, max(1, b.total(i)), least, max(1, b.total(res.BindingIndex))) {
			res.BindingIndex, least = i, left
		}
	}
	if b.set.needsPermit {
		b.describePermits(res)
	}
}

// describeWithoutRetry is like describeForCost, but RetryAfter is 0, as after an allowed take.
func (b *bucket) describeWithoutRetry(res *result) { b.describeForCost(res, 0) }

// describeDenialOfAnyCost is like describeDenial, but p may exceed a burst, which can happen if the limits are
// not enforced. No wait would help then, so it reports none.
func (b *bucket) describeDenialOfAnyCost(res *result, p price, maxWaitMS int64) {
	if p.checkBurst(b.set, b.priority).failed() {
		b.describeWithoutRetry(res)
	} else {
		b.describeDenial(res, p, maxWaitMS)
	}
}

// exhausted returns the enforced limits that couldn't pay p even with priority. For an operation without it, a limit
// with headroom counts only once that is gone, too.
func (b *bucket) exhausted(p price) (limits limitMask) {
	for i := range b.set.limits {
		left := max(0, b.leftInAll(i))
		if !b.set.isShadow(i) && left < p.required(b.set, i) && (left == 0 || b.set.reserved(i, b.priority) == 0) {
			limits |= 1 << i
		}
	}
	return limits
}

// describeDenial describes the bucket for a denied take with the given price and maximum wait.
// The binding limit is the one with the longest wait.
func (b *bucket) describeDenial(res *result, p price, maxWaitMS int64) {
	b.describeWithoutRetry(res)
	res.exhausted = b.exhausted(p)
	var longest uint64
	for i := range b.set.limits {
		if b.set.isShadow(i) {
			continue
		}
		w := b.cappedWait(i, p.required(b.set, i))
		if w > longest {
			longest, res.BindingIndex = w, i
		}
		if w != algorithm.Never {
			w -= min(w, uint64(maxWaitMS)*millisecond)
		}
		res.Limits[i].RetryAfterUS = wire.CeilMicros(w)
	}
	if maxWaitMS != 0 {
		res.Limits[res.BindingIndex].RetryAfterUS = wire.CeilMicros(b.retryAfter(longest, p, maxWaitMS))
	}
}
