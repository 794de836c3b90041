package limiter

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// plan records who decides each operation of a batch.
type plan struct {
	batch     *wire.Batch
	forbidden Forbidden
	sets      []*policy.Set // the limits of batch.Policies; nil if the name or the limits are invalid
	ops       []plannedOp   // one for each operation

	overridden []*policy.Set // the sets that an override replaces for at least one operation

	parts           []*batchPart // for the shards
	wholeInOnePart  bool         // parts[0] is the entire batch, in order
	memoryDecisions []membucket.Decision

	smallEntries bool // see Options
	onlyTakes    bool // all operations are takes
	needsRewrite bool // the batch can't be sent as it is: some limits or hold ids have changed
}

func newPlan(b *wire.Batch, opts Options) *plan {
	pl := &plan{batch: b, forbidden: opts.Forbidden, ops: make([]plannedOp, b.N), onlyTakes: true}
	pl.smallEntries = opts.SmallEntries && !pl.mustStayWhole()
	return pl
}

// plannedOp is one operation of a plan. If none of problem, unenforced and fromMemory is set, a shard decides.
type plannedOp struct {
	set     *policy.Set  // its limits; nil if it acts on a hold
	problem *api.Problem // if it is invalid
	destination
	partIndex     uint16 // index in plan.parts, if a shard decides
	decisionIndex uint16 // index in plan.memoryDecisions, if fromMemory
	kind          wire.Kind
	unenforced    bool // it passes, because its policy's enforcement is off
	fromMemory    bool // a lease, a soft bucket or a failure rule has decided it
}

func (planned *plannedOp) needsShard() bool {
	return planned.problem == nil && !planned.unenforced && !planned.fromMemory
}

// makePlan checks b, decides what it can from memory, and splits the rest by shard. It charges the takes from memory,
// unless it returns an error.
//
// The kind of batch determines who may decide instead of a shard. The first row that matches applies.
//
//	batch                    memory  failure rules  because
//	fromPeer                 no      no             the first node does both
//	fromSelf                 no      no             it needs the shard's own answer
//	atomic, or in a session  no      no             it must be in one log entry; the Go client does both itself
//	only takes               yes     yes
//	mixed, fromAdapter       no      yes            Envoy peeks before it takes, and Redis pipelines mix both
//	mixed, fromAPI           no      no             a peek or a refund must see the takes before it
func (l *Limiter) makePlan(ctx context.Context, b *wire.Batch, opts Options) (*plan, error) {
	pl := newPlan(b, opts)
	l.resolver.resolveOps(pl)
	if err := pl.checkAtomic(); err != nil {
		return nil, err
	}
	pl.allowUnenforced()
	if slices.ContainsFunc(pl.sets, mayDecideWithoutShard) {
		l.leaseHotKeys(pl)
		switch {
		case opts.origin == fromPeer, opts.origin == fromSelf, pl.mustStayWhole():
		case pl.onlyTakes:
			pl.markFailureRules()
			l.decideFromMemory(ctx, pl)
		case opts.origin == fromAdapter:
			pl.markFailureRules()
		}
	}
	return pl, pl.split(l.catalog.SlotMapVersion())
}

// checkAtomic returns an error if the batch is atomic and has an invalid operation.
func (pl *plan) checkAtomic() error {
	if !pl.batch.Atomic {
		return nil
	}
	for i := range pl.ops {
		if bad := pl.ops[i].problem; bad != nil {
			p := *bad
			p.Detail = fmt.Sprintf("request %d: %s", i, cmp.Or(p.Detail, p.Title))
			return &p
		}
	}
	return nil
}

// allowUnenforced lets takes pass if their policy is off. If the batch must stay whole, either all
// of it passes or all of it goes to its shard.
func (pl *plan) allowUnenforced() {
	off := func(planned plannedOp) bool {
		return planned.kind == wire.Take && planned.problem == nil && planned.set.Enforcement == wire.EnforceOff
	}
	if pl.mustStayWhole() && slices.ContainsFunc(pl.ops, func(planned plannedOp) bool { return !off(planned) }) {
		return
	}
	for i := range pl.ops {
		pl.ops[i].unenforced = off(pl.ops[i])
	}
}

// markFailureRules marks the operations whose policies have a failure rule.
func (pl *plan) markFailureRules() {
	for i := range pl.ops {
		planned := &pl.ops[i]
		planned.hasFailureRule = planned.set != nil && planned.set.OnUnavailable != wire.FailClosed
	}
}

// leaseHotKeys switches the operations on hot keys to leased mode. It also switches every lease request, because its
// caller may consider a key hot even if this node doesn't.
func (l *Limiter) leaseHotKeys(pl *plan) {
	if !slices.ContainsFunc(pl.sets, isAuto) {
		return
	}
	for i, op := range pl.batch.All() {
		planned := &pl.ops[i]
		set := planned.set
		if !planned.needsShard() || !isAuto(set) {
			continue
		}
		if op.Kind == wire.Lease || set.HotKeys[op.Key] ||
			l.hot.countIfHot(l.clock.Now(), bucketID{set.Policy, op.Key}) {
			planned.set, pl.needsRewrite = set.Hot, true
		}
	}
}

// mayDecideWithoutShard reports whether a lease, a soft bucket or a failure rule may decide a policy's takes.
func mayDecideWithoutShard(s *policy.Set) bool {
	return s != nil && (s.Mode != wire.ModeStrict || s.OnUnavailable != wire.FailClosed || isAuto(s))
}

// isAuto reports whether the policy's keys can become hot.
func isAuto(s *policy.Set) bool { return s != nil && s.Hot != nil }
