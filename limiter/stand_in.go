package limiter

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/whole"
	"github.com/rlstore/rlstore/internal/wire"
)

// A shard stores the reply to a numbered batch by position, and with its first key. So all attempts must have the same
// shape, whatever they have recalled: a peek stands in for each request that has its answer, or can't be sent.

func (pl *plan) mayHaveStandIns() bool {
	return pl.hasMoved != nil && pl.batch.Session.MayRepeat() && !pl.batch.Atomic && !pl.batch.Recall
}

func (pl *plan) addStandIn(i int, resp whole.Response) {
	pl.delegated, pl.needsRewrite, pl.requests[i].hasStandIn = with(pl.delegated, i, resp), true, true
}

// leaveUnknown lets a numbered batch go on without the requests that have moved, after its recall has failed with err. The
// others needn't wait for the former shard: if it has applied them, their own shard knows that their number is used.
func (pl *plan) leaveUnknown(moved []int, err error) {
	p := api.NewProblem(api.OutcomeUnknown, "the policy has lately gained or lost a pool, and the key's former shard can't say "+
		"whether it has an earlier attempt: %s", api.AsProblem(err).Detail)
	for _, i := range moved {
		pl.addStandIn(i, failure(p, len(pl.budgetsOf(&pl.requests[i]))))
	}
}

func standInFor(op *wire.Op) wire.Op {
	return wire.Op{Kind: wire.Peek, PolicyIndex: op.PolicyIndex, Key: op.Key, Budget: op.Budget}
}

var (
	errStoodIn    = api.NewProblem(api.NotLeader, "an earlier attempt has skipped this request; send it in a new batch")
	errMovedTwice = api.NewProblem(api.OutcomeUnknown, "the policy's pool has changed twice during the attempts of this request")
)

// replaceStandIn corrects res, a shard's result for a budget of the ith request, if it may be that of a stand-in. In a stored
// reply, that can be one of another attempt.
func (pl *plan) replaceStandIn(res *whole.Result, i, budget int) {
	r := &pl.requests[i]
	isStandIn := res.Status == wire.StatusState && r.kind.MovesTokensOfKey()
	switch {
	case r.hasStandIn && (isStandIn || res.Status == wire.StatusError):
		*res = pl.delegated[i][budget]
	case isStandIn && r.isDelegated && !r.hasID: // the reply is the former shard's, and the present one may have another
		*res = failure(errMovedTwice, 1)[0]
	case isStandIn:
		*res = failure(errStoodIn, 1)[0]
	}
}
