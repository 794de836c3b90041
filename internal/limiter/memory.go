package limiter

import (
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// StopSpending returns all leases and tells the store what soft buckets have spent. From then on,
// all policies are strict. If ctx ends first, the remaining leases expire.
func (l *Limiter) StopSpending(ctx context.Context) { l.memory.StopSpending(ctx) }

// decideFromMemory decides takes from memory if their policies allow it, waiting for leases if necessary.
func (l *Limiter) decideFromMemory(ctx context.Context, pl *plan) {
	var waiting []waitingTake
	for i, op := range pl.batch.All() {
		planned := &pl.ops[i]
		if !planned.needsShard() || op.MaxWaitMS > 0 {
			continue
		}
		if d := l.memory.DecideByMode(planned.set.Policy, &op, &planned.set.LimitSet); d.Decided() {
			pl.setDecision(planned, d)
		} else if d.Verdict == membucket.AwaitLease {
			waiting = append(waiting, waitingTake{planned, d})
		}
	}
	if len(waiting) > 0 {
		l.awaitLeases(ctx, pl, waiting)
	}
}

// waitingTake is a take that is waiting for a lease.
type waitingTake struct {
	op       *plannedOp
	decision membucket.Decision
}

// awaitLeases decides takes that wait for leases. All leases have been requested already. A take that gets
// none goes to its shard.
func (l *Limiter) awaitLeases(ctx context.Context, pl *plan, waiting []waitingTake) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, shardTimeoutWithin(ctx))
	defer cancel()
	for _, w := range waiting {
		shardBreaker := l.senders.ForShard(w.op.shard).Breaker
		if shardBreaker.IsOpen() {
			continue
		}
		if d, err := w.decision.Await(ctx); d.Decided() {
			pl.setDecision(w.op, d)
		} else if errors.Is(err, context.DeadlineExceeded) {
			shardBreaker.RecordFailure(start, err)
		}
	}
}

// setDecision stores a decision made from memory.
func (pl *plan) setDecision(planned *plannedOp, d membucket.Decision) {
	planned.fromMemory, planned.decisionIndex = true, uint16(len(pl.memoryDecisions))
	pl.memoryDecisions = append(pl.memoryDecisions, d)
}

// learnLevels sets this node's buckets from a shard's reply.
func (l *Limiter) learnLevels(b *wire.Batch, reply []byte) {
	for res := range b.Results(reply) {
		if res.LimitSet != nil {
			l.memory.Learn(res.LimitSet.Policy, &res.Op, res.LimitSet, &res.Result)
		}
	}
}

// forgetDenials lets takes use the tokens that a plan's refunds and resets have freed.
func (l *Limiter) forgetDenials(pl *plan) {
	if pl.onlyTakes {
		return
	}
	for i, op := range pl.batch.All() {
		if planned := &pl.ops[i]; planned.needsShard() && (op.Kind == wire.Refund || op.Kind == wire.Reset) {
			l.memory.ForgetDenial(planned.set.Policy, op.Key)
		}
	}
}
