package limiter

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// An edit can give a policy a pool, or take it away, while batches for its keys are on their way. Their leader then rejects
// them for good. Unlike after a split, they need new limits, and so a new plan.

// poolHasChanged reports whether a request has failed for that reason, in its part or in its recall.
func (pl *plan) poolHasChanged(r *plannedRequest) bool {
	return r.problem == delivery.ErrPoolChanged || r.needsShard() && pl.parts[r.partIndex].err == delivery.ErrPoolChanged
}

// planAgain decides the requests that have failed for that reason. The batch must not have to stay whole.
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
	encoded, err := l.decide(ctx, pl.fill(new(wire.Batch), indexes), opts)
	var responses []multibudget.Response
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
