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
	forbidden forbidden
	format    uint8         // of the cluster
	sets      []*policy.Set // the limits of batch.Policies; nil if the name or the limits are invalid
	ops       []plannedOp   // one for each operation

	overridden []*policy.Set // the sets that an override replaces for at least one operation

	slotMapVersion uint64       // by which the operations were routed
	straddles      *api.Problem // if set, a single part has keys of several shards; see [plan.straddle]

	parts           []*batchPart // for the shards
	wholeInOnePart  bool         // parts[0] is the entire batch, in order
	memoryDecisions []memoryDecision

	smallEntries bool // see smallEntryOps
	oneKind      bool // all operations are of the same kind
	usesMemory   bool // package membucket sees the replies
	needsRewrite bool // the batch can't be sent as it is: some limits or operations have changed
}

func newPlan(b *wire.Batch, opts Options) *plan {
	return &plan{batch: b, forbidden: opts.forbidden, ops: make([]plannedOp, b.N), oneKind: true}
}

// plannedOp is one operation of a plan. If none of problem, unenforced and fromMemory is set, a shard decides.
type plannedOp struct {
	set     *policy.Set  // its limits; nil if it acts on a hold
	problem *api.Problem // if it is invalid
	destination
	slot          uint16
	partIndex     uint16 // index in plan.parts, if a shard decides
	decisionIndex uint16 // index in plan.memoryDecisions, if fromMemory
	kind          wire.Kind
	budget        wire.Budget
	wantsReceipt  bool // and the cluster's format has receipts
	overridden    bool // set is an override's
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
//	another single kind      yes     fromAdapter    memory may have the tokens of a refund
//	mixed, fromAdapter       no      yes            Envoy peeks before it takes, and Redis pipelines mix both
//	mixed, fromAPI           no      no             a peek or a refund must see the takes before it
func (l *Limiter) makePlan(ctx context.Context, b *wire.Batch, opts Options) (*plan, error) {
	pl := newPlan(b, opts)
	l.resolver.resolveOps(pl)
	if err := pl.checkAtomic(); err != nil {
		return nil, err
	}
	pl.allowUnenforced()
	l.leaseHotKeys(pl)
	pl.usesMemory = opts.origin.isCaller() && !pl.mustStayWhole() && slices.ContainsFunc(pl.sets, l.usesMemory)
	pl.smallEntries = opts.origin.isCaller() && !pl.mustStayWhole() && b.N > smallEntryOps && l.lanes.hasSeveralCallers()
	if pl.usesMemory && (opts.origin == fromAdapter || pl.oneKind && pl.ops[0].kind == wire.Take) {
		pl.markFailureRules()
	}
	if pl.usesMemory && pl.oneKind {
		l.decideFromMemory(ctx, pl)
	}
	pl.route(l.catalog)
	return pl, pl.split()
}

// checkAtomic returns an error if the batch is atomic and has an invalid operation.
func (pl *plan) checkAtomic() error {
	if !pl.batch.Atomic {
		return nil
	}
	i := 0
	for request := range pl.requests() {
		if bad := request[0].problem; bad != nil {
			p := *bad
			p.Detail = fmt.Sprintf("request %d: %s", i, cmp.Or(p.Detail, p.Title))
			return &p
		}
		i++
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
	if pl.batch.HasBudgets() {
		pl.enforceBudgetsTogether()
	}
}

// markFailureRules marks the operations that a failure rule or a soft bucket may decide in an outage. It treats all
// operations on a key alike, so that they stay in one part and keep their order.
func (pl *plan) markFailureRules() {
	softMayDecide := false
	for _, op := range pl.batch.All() {
		if softMayDecide = op.Kind != wire.Refund && membucket.CanDecide(&op); softMayDecide {
			break
		}
	}
	for i := range pl.ops {
		if set := pl.ops[i].set; set != nil {
			pl.ops[i].hasFailureRule = set.OnUnavailable != wire.FailClosed || set.Mode == wire.ModeSoft && softMayDecide
		}
	}
	if pl.batch.HasBudgets() {
		pl.markBudgetRules()
	}
}

// leaseHotKeys switches the operations on hot keys to leased mode.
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
		if set.HotKeys[op.Key] || l.hot.isHot(l.clock.Now(), bucketID{set.Policy, op.Key}) {
			planned.set, pl.needsRewrite = set.Hot, true
		}
	}
}

// isAuto reports whether the policy's keys can become hot.
func isAuto(s *policy.Set) bool { return s != nil && s.Hot != nil }
