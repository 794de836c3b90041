package limiter

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// shardTimeout is how long a take waits for its shard before the outage fallback decides. Most elections are faster.
const shardTimeout = 2 * time.Second

// markFallbacks marks the requests that an outage fallback or a soft bucket may decide in an outage. It treats all
// requests for a key alike, so that they stay in one part and keep their order.
func (pl *plan) markFallbacks() {
	if !slices.ContainsFunc(pl.requests, func(r plannedRequest) bool { return r.needsShard() }) {
		return
	}
	fitsSoft := pl.anyFitsSoft()
	var buffer budgetBuffer
	for i := range pl.requests {
		if r := &pl.requests[i]; r.needsShard() {
			r.HasFallback = localdecide.HasFallback(pl.rulesOf(r, &buffer), fitsSoft)
		}
	}
	if pl.batch.HasBudgets() {
		pl.shareFallbacks(fitsSoft)
	}
}

// anyFitsSoft reports whether a soft bucket could decide any take or peek of the batch.
func (pl *plan) anyFitsSoft() bool {
	for _, op := range pl.batch.All() {
		if op.Kind != wire.Refund && membucket.CanDecide(&op) {
			return true
		}
	}
	return false
}

// shareFallbacks corrects the marks where two requests for one key can disagree, because one has further budgets.
// If any request for their slot is marked, all are.
func (pl *plan) shareFallbacks(fitsSoft bool) {
	var disputed, marked [api.Slots]bool
	var buffer budgetBuffer
	for i := range pl.requests {
		r := &pl.requests[i]
		if !r.needsShard() {
			continue
		}
		marked[r.slot] = marked[r.slot] || r.HasFallback
		budgets := pl.rulesOf(r, &buffer)
		for j := range budgets {
			alone := localdecide.HasFallback(budgets[j:j+1], fitsSoft)
			disputed[r.slot] = disputed[r.slot] || alone != r.HasFallback
		}
	}
	for i := range pl.requests {
		if r := &pl.requests[i]; disputed[r.slot] {
			r.HasFallback = marked[r.slot]
		}
	}
}

// sendWithBreaker sends a part that has outage fallbacks. If the shard is down or doesn't answer in time, it leaves
// the part to those rules.
func (l *Limiter) sendWithBreaker(ctx context.Context, part *batchPart, opts Options) ([]byte, error) {
	shardBreaker, timeout := l.senders.ForShard(part.Shard).Breaker, shardTimeoutWithin(ctx)
	if timeout <= 0 { // the caller is too late for any answer
		return l.delivery.Send(ctx, &part.Part, opts.forDelivery())
	}
	if shardBreaker.IsOpen() {
		part.inOutage = true
		return nil, cmp.Or(part.Unknown, delivery.TryLater(api.NoLeader,
			"shard %d has not responded for %v; this node will try it again soon",
			part.Shard, shardBreaker.Outage().Round(time.Millisecond)))
	}
	start := time.Now()
	sendCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := l.delivery.Send(sendCtx, &part.Part, opts.forDelivery())
	switch {
	case err == nil:
		shardBreaker.RecordSuccess()
	case err == delivery.ErrRerouted, err == delivery.ErrPoolChanged:
	case api.AsProblem(err).Code == api.NotLeader: // with NoForward, the caller asks the leader itself
	case breaker.IsOutage(err) && !errors.Is(ctx.Err(), context.Canceled):
		shardBreaker.RecordFailure(start, err)
		part.inOutage = true
	}
	return reply, err
}

// shardTimeoutWithin returns how long to wait for the shard, so that there is time left to answer.
func shardTimeoutWithin(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		left := time.Until(end)
		return min(shardTimeout, left-min(delivery.AnswerMargin, left/4))
	}
	return shardTimeout
}

// applyFallbacks decides the requests that were left to their outage fallbacks. If no fallback decides a request, it
// keeps its part's error. So does a soft take whose caller has left, but memory takes note of it.
func (l *Limiter) applyFallbacks(pl *plan) {
	isUndecided := func(part *batchPart) bool { return part.inOutage || part.err != nil && part.LostOp.Outcome != nil }
	if !slices.ContainsFunc(pl.parts, isUndecided) {
		return
	}
	var buffer budgetBuffer
	for i, ops := range multibudget.Split(pl.batch) {
		r := &pl.requests[i]
		if !r.needsShard() || !isUndecided(pl.parts[r.partIndex]) {
			continue
		}
		part := pl.parts[r.partIndex]
		outage := membucket.Outage{
			Length:       l.senders.ForShard(r.Shard).Breaker.Outage(),
			MayBeApplied: part.err.Outcome != api.NotApplied,
			LostOp:       part.LostOp,
		}
		part.LostOp.Index += len(ops) // for its next request
		budgets := pl.known(r, ops, &buffer)
		if !part.inOutage {
			if membucket.IsSoftTake(&ops[0], budgets[0].Set) {
				l.memory.NoteAttempt(budgets[0].Policy, &ops[0], outage.LostOp)
			}
			continue
		}
		first := len(pl.answers)
		pl.answers = localdecide.InOutage(pl.answers, l.memory, &ops[0], budgets, outage)
		r.fromMemory, r.firstAnswer = len(pl.answers) > first, uint16(first)
	}
}
