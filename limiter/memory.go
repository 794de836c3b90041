package limiter

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// StopSpending returns all leases and tells the cluster what soft buckets have spent. From then on,
// all policies are strict. If ctx ends first, it keeps trying until Close.
func (l *Limiter) StopSpending(ctx context.Context) { l.memory.StopSpending(ctx) }

// usesMemory reports whether package membucket needs to see a policy's operations. After an edit, it may still hold
// keys of a strict policy.
func (l *Limiter) usesMemory(s *policy.Set) bool {
	return s != nil &&
		(s.Mode != wire.ModeStrict || !s.FallsBackTo(wire.FailClosed) || isAuto(s) || l.memory.Holds(s.Policy))
}

// decideFromMemory is the step before the shards.
func (l *Limiter) decideFromMemory(ctx context.Context, pl *plan) {
	memory := localdecide.Memory{Table: l.memory, StoreDecides: pl.batch.Atomic || !pl.oneKind}
	var buffer budgetBuffer
	var d membucket.Decision
	for i, ops := range multibudget.Split(pl.batch) {
		r := &pl.requests[i]
		if !r.needsShard() || r.kind.ActsOnHold() {
			continue
		}
		known := pl.known(r, ops, &buffer)
		for j, b := range pl.budgetsOf(r) {
			if isAuto(b.set) { // the shard's leader says whether the key is promoted
				known[j].Set = &b.set.Promoted.LimitSet
			}
		}
		if memory.BeforeCluster(i, &ops[0], known, &d) {
			pl.setAnswer(r, &ops[0], d)
		}
	}
	if len(memory.Waits) > 0 {
		l.awaitMemory(ctx, pl, memory.Waits)
	}
}

// awaitMemory finishes the step before the shards. If a wait fails, the shard gets a try. But a request that would wait
// for its shard throughout an outage must not overtake the takes of a soft bucket when that ends.
func (l *Limiter) awaitMemory(ctx context.Context, pl *plan, waits []localdecide.Wait) {
	start := time.Now()
	short, cancel := context.WithTimeout(ctx, shardTimeoutWithin(ctx))
	defer cancel()
	var buffer budgetBuffer
	for i, ops := range multibudget.Split(pl.batch) {
		r := &pl.requests[i]
		for ; len(waits) > 0 && waits[0].Request == i; waits = waits[1:] {
			d := waits[0].Decision
			if d.AwaitsSoftTakes() && !localdecide.HasFallback(pl.rulesOf(r, &buffer), membucket.CanDecide(&ops[0])) {
				_, _ = d.Await(ctx) // if ctx ends, the request isn't sent
			} else if d, _ = l.senders.ForShard(r.Shard).Await(short, start, d); d.Decided() {
				pl.setAnswer(r, &ops[0], d)
			}
		}
	}
}

// setAnswer records that a bucket in memory has decided a request. Such a request has one budget.
func (pl *plan) setAnswer(r *plannedRequest, op *wire.Op, d membucket.Decision) {
	r.fromMemory, r.firstAnswer = true, uint16(len(pl.answers))
	pl.answers = append(pl.answers, localdecide.NewAnswer(d, op, nil))
}

// learnReplies is the step after the shards, for those that have answered.
func (l *Limiter) learnReplies(pl *plan) {
	for _, part := range pl.parts {
		if part.err != nil {
			continue
		}
		for res := range part.Batch.Results(part.reply) {
			if res.Status != wire.StatusError && !res.Op.Kind.ActsOnHold() {
				l.memory.After(part.Sets[res.Op.PolicyIndex].Policy, &res.Op, res.LimitSet, &res.Result)
			}
		}
	}
}

// wasInterrupted reports whether the caller has left while a part was waiting for its shard.
func (pl *plan) wasInterrupted(ctx context.Context) bool {
	hasFailed := func(part *batchPart) bool { return part.err != nil }
	return slices.ContainsFunc(pl.parts, hasFailed) && errors.Is(ctx.Err(), context.Canceled)
}
