package limiter

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/breaker"
)

// shardTimeout is how long a take waits for its shard before the failure rule decides. Most elections are faster.
const shardTimeout = 2 * time.Second

// sendWithBreaker sends a part that has failure rules. If the shard is down or doesn't answer in time, it leaves
// the part to those rules.
func (l *Limiter) sendWithBreaker(ctx context.Context, part *batchPart, opts Options) ([]byte, error) {
	shardBreaker, timeout := l.senders.ForShard(part.shard).Breaker, shardTimeoutWithin(ctx)
	if timeout <= 0 { // the caller is too late for any answer
		return l.sendWithRetries(ctx, part, opts)
	}
	if shardBreaker.IsOpen() {
		part.inOutage = true
		return nil, cmp.Or(part.unknown, tryLater(api.NoLeader,
			"shard %d has not responded for %v; this node will try it again soon",
			part.shard, shardBreaker.Outage().Round(time.Millisecond)))
	}
	start := time.Now()
	sendCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := l.sendWithRetries(sendCtx, part, opts)
	switch {
	case err == nil:
		shardBreaker.RecordSuccess()
	case err == errRerouted:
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
		return min(shardTimeout, left-min(answerMargin, left/4))
	}
	return shardTimeout
}

// applyFailureRules decides the operations that were left to their failure rules. If no rule decides an operation, it
// keeps its part's error.
func (l *Limiter) applyFailureRules(pl *plan) {
	if !slices.ContainsFunc(pl.parts, func(part *batchPart) bool { return part.inOutage }) {
		return
	}
	var votes outageVotes
	for i, op := range pl.batch.All() {
		if planned := &pl.ops[i]; planned.needsShard() && pl.parts[planned.partIndex].inOutage {
			outage := l.senders.ForShard(planned.shard).Breaker.Outage()
			if op.Budget.Count != 0 {
				votes.add(pl, i, &op, l.memory.AfterOutage(planned.set.Policy, &op, &pl.ruleOf(planned, &op).LimitSet, outage))
				continue
			}
			d := l.memory.AfterOutage(planned.set.Policy, &op, &planned.set.LimitSet, outage)
			pl.setDecision(planned, &op, d)
		}
	}
}
