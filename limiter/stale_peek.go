package limiter

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

var errNotASinglePeek = api.NewProblem(api.InvalidRequest, "only a single peek can be stale")

// stalePeek answers a batch of one peek from any replica. It reads several budgets one after the other.
func (l *Limiter) stalePeek(ctx context.Context, b *wire.Batch, opts Options) ([]byte, error) {
	for i, ops := range multibudget.Split(b) {
		if i > 0 || ops[0].Kind != wire.Peek {
			return nil, errNotASinglePeek
		}
	}
	opts.NoForward = true // so awaitPolicies doesn't wait
	if err := l.awaitPolicies(ctx, b, opts); err != nil {
		return nil, err
	}
	pl := newPlan(b, opts)
	l.resolver.resolveRequests(pl)
	r := &pl.requests[0]
	if r.problem != nil {
		return nil, r.problem
	}
	var replies [][]byte
	for i, op := range b.All() {
		op.Budget, op.WantsReceipt = wire.Budget{}, r.wantsReceipt // a replica reads each budget on its own
		op.WantsHeld, op.AfterMS = opts.WantsHeld, opts.AfterMS
		after := time.Duration(op.AfterMS) * time.Millisecond
		if after > 0 && l.resolver.catalog.OverrideEndsWithin(b.Policies[op.PolicyIndex].Name, op.Key, after) {
			op.WantsHeld = false // other limits will apply, so no client may give up
		}
		reply, age, err := l.shards.StalePeek(ctx, r.Shard, op, pl.budgets[i].set)
		*opts.StaleAge = max(*opts.StaleAge, age)
		if err != nil || b.N == 1 {
			return reply, err
		}
		replies = append(replies, reply)
	}
	return joinReplies(replies)
}

// joinReplies makes one reply from replies that have one result each.
func joinReplies(replies [][]byte) ([]byte, error) {
	var rb replyBuilder
	var resp multibudget.Response
	dst := wire.BeginReply(nil, len(replies), api.Commit{})
	for _, encoded := range replies {
		reply, err := wire.DecodeReply(encoded)
		if err == nil {
			err = resp.Read(reply, 1)
		}
		if err != nil {
			return nil, malformedReply(err)
		}
		rb.res = resp[0]
		dst = rb.appendDescribed(dst)
	}
	return rb.Finish(dst), nil
}
