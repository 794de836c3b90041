package limiter

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// A plan can leave some of its requests to another one: to a recall, or to a new plan after an edit has moved their keys.
// Both name them by their indexes, in ascending order.

// fill adds some requests of the plan to b, which is still empty, and returns b.
func (pl *plan) fill(b *wire.Batch, indexes []int) *wire.Batch {
	b.CallerID, b.Policies = pl.batch.CallerID, pl.batch.Policies
	for i, ops := range multibudget.Split(pl.batch) {
		if _, isChosen := slices.BinarySearch(indexes, i); isChosen {
			for _, op := range ops {
				b.Add(op)
			}
		}
	}
	return b
}

// responsesIn decodes the reply to a batch from [plan.fill].
func (pl *plan) responsesIn(encoded []byte, indexes []int) (responses []multibudget.Response, isReplayed bool, _ error) {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return nil, false, malformedReply(err)
	}
	responses = make([]multibudget.Response, len(indexes))
	for n, i := range indexes {
		if err := responses[n].Read(reply, len(pl.budgetsOf(&pl.requests[i]))); err != nil {
			return nil, false, malformedReply(err)
		}
	}
	return responses, reply.Replayed, nil
}

// delegate answers the ith request with the response of another plan.
func (pl *plan) delegate(i int, resp multibudget.Response) {
	pl.delegated = with(pl.delegated, i, resp)
	pl.requests[i].problem, pl.requests[i].isDelegated = nil, true
}

// failure returns the response of a request whose budgets all fail with p.
func failure(p *api.Problem, budgets int) multibudget.Response {
	return slices.Repeat(multibudget.Response{{Result: wire.Result{Status: wire.StatusError, Code: p.Code, Detail: p.Detail}}}, budgets)
}
