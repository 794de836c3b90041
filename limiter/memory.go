package limiter

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// StopSpending returns all leases and tells the store what soft buckets have spent. From then on,
// all policies are strict. If ctx ends first, it keeps trying until Close.
func (l *Limiter) StopSpending(ctx context.Context) { l.memory.StopSpending(ctx) }

// usesMemory reports whether package membucket needs to see a policy's operations. After an edit, it may still hold
// keys of a strict policy.
func (l *Limiter) usesMemory(s *policy.Set) bool {
	return s != nil &&
		(s.Mode != wire.ModeStrict || s.OnUnavailable != wire.FailClosed || isAuto(s) || l.memory.Holds(s.Policy))
}

// decideFromMemory is the step before the shards. It requests all leases before it waits for any.
func (l *Limiter) decideFromMemory(ctx context.Context, pl *plan) {
	var pending []pendingOp
	for i, op := range pl.batch.All() {
		planned := &pl.ops[i]
		set := planned.set
		if !planned.needsShard() || set == nil {
			continue
		}
		if isAuto(set) { // the shard's leader says whether the key is hot
			set = set.Hot
		}
		if d := l.memory.Before(set.Policy, &op, &set.LimitSet); d.Verdict == membucket.Pending {
			pending = append(pending, pendingOp{planned, op, d})
		} else {
			pl.setDecision(planned, &op, d)
		}
	}
	if len(pending) == 0 {
		return
	}
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, shardTimeoutWithin(ctx))
	defer cancel()
	for _, p := range pending {
		d, _ := l.senders.ForShard(p.planned.shard).Await(ctx, start, p.decision) // after an error, the shard gets a try
		pl.setDecision(p.planned, &p.op, d)
	}
}

type pendingOp struct {
	planned  *plannedOp
	op       wire.Op
	decision membucket.Decision
}

// memoryDecision is the result of an operation that needed no shard.
type memoryDecision struct {
	membucket.Decision
	receipt wire.Receipt
}

// setDecision stores d if it has decided the operation.
func (pl *plan) setDecision(planned *plannedOp, op *wire.Op, d membucket.Decision) {
	if d.Decided() {
		planned.fromMemory, planned.decisionIndex = true, uint16(len(pl.memoryDecisions))
		pl.memoryDecisions = append(pl.memoryDecisions, memoryDecision{d, d.Receipt(op)})
	}
}

// learnReplies is the step after the shards, for those that have answered.
func (l *Limiter) learnReplies(pl *plan) {
	for _, part := range pl.parts {
		if part.err != nil {
			continue
		}
		for res := range part.batch.Results(part.reply) {
			if res.Status != wire.StatusError && !res.Op.Kind.ActsOnHold() {
				l.memory.After(part.sets[res.Op.PolicyIndex].Policy, &res.Op, res.LimitSet, &res.Result)
			}
		}
	}
}
