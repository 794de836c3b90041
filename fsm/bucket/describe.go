package bucket

import (
	"math"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// Describe writes the limits to res after [View.Apply]. If the verdict is a denial, it marks res as denied, or as shadowed
// in shadow mode.
func (v View) Describe(res *Result, verdict *Verdict) {
	p := verdict.Price
	switch verdict.Outcome {
	case Exempt:
		v.DescribeState(res)
		return
	case Passed:
		res.WaitUS = wire.CeilMicros(verdict.Wait)
		v.describe(res, 0, verdict.permitExpires)
		v.describeUnpaid(res, p, verdict.Unpaid)
		return
	case Denied:
		v.DescribeDenial(res, p, verdict.maxWaitMS)
		if verdict.IsServed {
			res.Exhausted = verdict.exhausted
		}
	case TooCostly:
		v.describeDenialOfAnyCost(res, p, verdict.maxWaitMS)
	case Overdrawn:
		if !formats.WholeOverdraws.In(v.Set.Format) {
			p.Cost = min(p.Cost, v.Set.minBurst)
		}
		v.DescribeDenial(res, p, 0)
		res.Exhausted = verdict.exhausted
	}
	res.Shadowed = v.Set.Shadow
	if !res.Shadowed {
		res.Status = wire.StatusDenied
	}
}

// DescribeForCost writes the values of every limit to res. The binding limit is the one with the
// fewest tokens relative to its burst; the first wins a tie. RetryAfter is the wait for a take of nextCost tokens.
func (v View) DescribeForCost(res *Result, nextCost int64) { v.describe(res, nextCost, 0) }

// DescribeState is like DescribeForCost, but RetryAfter is 0, as after an allowed take.
func (v View) DescribeState(res *Result) { v.describe(res, 0, 0) }

// describe implements DescribeForCost. newPermit is the expiry of a permit that has just been counted, or 0.
func (v View) describe(res *Result, nextCost int64, newPermit uint64) {
	res.Limits, res.Credits = res.Limits[:0], v.Credits.Balance
	const none = math.MinInt64
	res.BindingIndex = 0
	least := int64(none) // tokens left in the binding limit
	for i := range v.Set.Limits {
		res.Limits = append(res.Limits, wire.LimitValues{})
		left, values := v.left(i), &res.Limits[i]
		values.Remaining, values.ResetAfterUS = remaining(left), wire.CeilMicros(v.UntilFresh(i))
		if nextCost != 0 {
			values.RetryAfterUS = wire.CeilMicros(v.cappedWait(i, nextCost)) // a shadow limit may be smaller
		}
		if v.Set.IsShadow(i) || v.Set.Closed.Has(i) { // a closed limit binds only the takes that it denies
			continue
		}
		if least == none || tokenmath.Tighter(left, max(1, v.Total(i)), least, max(1, v.Total(res.BindingIndex))) {
			res.BindingIndex, least = i, left
		}
	}
	if v.Set.NeedsPermit {
		v.describePermits(res, newPermit)
	}
}

func remaining(left int64) int64 { return min(max(0, left), api.MaxCost) }

// DescribePeek is like DescribeForCost. But budgets are compared by their binding limits, so there the longest wait binds.
func (v View) DescribePeek(op *Op, res *Result, cost int64) {
	if op.IsBudget() && !v.Allows(Uniform(cost)) {
		v.DescribeDenial(res, Uniform(cost), 0)
	} else {
		v.DescribeForCost(res, cost)
	}
}

// DescribeDenial describes the bucket for a denied take with the given price and maximum wait.
// The binding limit is the one with the longest wait.
func (v View) DescribeDenial(res *Result, p Price, maxWaitMS int64) {
	v.DescribeState(res)
	res.Exhausted = v.exhausted(p)
	var longest uint64
	for i := range v.Set.Limits {
		if v.Set.IsShadow(i) {
			continue
		}
		w := v.cappedWait(i, p.required(v.Set, i))
		if w > longest {
			longest, res.BindingIndex = w, i
		}
		if w != algorithm.Never {
			w -= min(w, uint64(maxWaitMS)*Millisecond)
		}
		res.Limits[i].RetryAfterUS = wire.CeilMicros(w)
	}
	if maxWaitMS != 0 {
		res.Limits[res.BindingIndex].RetryAfterUS = wire.CeilMicros(v.retryAfter(longest, p, maxWaitMS))
	}
}

// describeDenialOfAnyCost is like DescribeDenial, but p may exceed a burst, which can happen if the limits are
// not enforced. No wait would help then, so it reports none.
func (v View) describeDenialOfAnyCost(res *Result, p Price, maxWaitMS int64) {
	if p.excess(v.Set, v.Priority).exists() {
		v.DescribeState(res)
	} else {
		v.DescribeDenial(res, p, maxWaitMS)
	}
}

// DescribeInDeniedBatch describes a take for the case that its atomic batch is denied. The waits include the batch's
// earlier takes, but the other values are those of uncharged, which is the bucket from before the batch.
func (v View) DescribeInDeniedBatch(res *Result, ask *Ask, uncharged *Bucket) {
	maxWaitMS := ask.MaxWaitMS
	if v.BlockedFor > 0 { // as in Judge
		maxWaitMS = 0
	}
	v.describeDenialOfAnyCost(res, ask.Price, maxWaitMS)

	before := View{Bucket: uncharged, Priority: v.Priority}
	res.Credits = before.Credits.Balance
	for i := range before.Set.Limits {
		res.Limits[i].Remaining = remaining(before.left(i))
		res.Limits[i].ResetAfterUS = wire.CeilMicros(before.UntilFresh(i))
	}
	if before.Set.NeedsPermit {
		before.describePermits(res, 0)
	}
}

// DescribeObstacle adds the key's block or pause to the result of a peek or a denial, if it has one. maxWaitMS is that of a take.
func (v View) DescribeObstacle(res *Result, maxWaitMS int64) {
	switch {
	case v.BlockedFor > 0:
		res.DescribeBlock(v.BlockedFor, true)
		block := &res.Limits[res.BindingIndex]
		block.RetryAfterUS = max(block.RetryAfterUS, wire.CeilMicros(v.PausedFor))
	case v.PausedFor > 0:
		retry, maxWait := v.PausedFor, uint64(maxWaitMS)*Millisecond
		if retry > maxWait { // it can have a turn that much earlier
			retry -= maxWait
		}
		res.DescribeBlock(retry, true)
		res.Limits[res.BindingIndex].ResetAfterUS, res.Paused = wire.CeilMicros(v.PausedFor), true
	}
}

// exhausted returns the enforced limits that couldn't pay p even with priority. For an operation without it, a limit
// with headroom counts only once that is gone, too.
func (v View) exhausted(p Price) (limits LimitMask) {
	for i := range v.Set.Limits {
		left := max(0, v.Left(i))
		if v.Set.neverDenies(i) || left >= p.required(v.Set, i) {
			continue
		}
		if left == 0 || v.reserved(i) == 0 {
			limits |= 1 << i
		}
	}
	return limits
}
