package limiter

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/whole"
	"github.com/rlstore/rlstore/internal/wire"
)

// An edit can give a policy a pool, or take it away, while batches for its keys are on their way. Their leader then refuses
// them for good. Unlike after a split, they need new limits, and so a new plan.

// errPoolChanged is the error of such a part. It has applied nothing.
var errPoolChanged = api.NewProblem(api.NoLeader, "a policy gained or lost its pool while the request was on its way; try again")

// poolHasChanged reports whether an edit has moved a key of a part to another shard.
func (l *Limiter) poolHasChanged(part *batchPart) bool {
	for _, op := range part.batch.All() {
		if op.Kind.ActsOnHold() {
			continue
		}
		was := part.sets[op.PolicyIndex]
		now, exists := l.catalog.LimitSet(was.Policy)
		hasPool := exists && now.PoolLimits > 0
		if hasPool != (was.PoolLimits > 0) && l.catalog.Route(was.Slot(op.Key)) != l.catalog.Route(was.OtherSlot(op.Key)) {
			return true
		}
	}
	return false
}

// poolHasChanged reports whether a request has failed with errPoolChanged, in its part or in its recall.
func (pl *plan) poolHasChanged(r *plannedRequest) bool {
	return r.problem == errPoolChanged || r.needsShard() && pl.parts[r.partIndex].err == errPoolChanged
}

// planAgain decides the requests that have failed with errPoolChanged. The batch must not have to stay whole.
func (l *Limiter) planAgain(ctx context.Context, pl *plan, opts Options) {
	var indexes []int
	for i := range pl.requests {
		if pl.poolHasChanged(&pl.requests[i]) {
			indexes = append(indexes, i)
		}
	}
	if indexes == nil || pl.batch.Recall { // the plan that has sent the recall is outdated, too
		return
	}
	opts.ErrorsAsResults = true
	encoded, err := l.planAndSend(ctx, pl.fill(new(wire.Batch), indexes), opts)
	var responses []whole.Response
	if err == nil {
		responses, _, err = pl.responsesIn(encoded, indexes)
	}
	for n, i := range indexes {
		if err != nil {
			pl.delegate(i, failure(api.AsProblem(err), len(pl.budgetsOf(&pl.requests[i]))))
		} else {
			pl.delegate(i, responses[n])
		}
	}
}
