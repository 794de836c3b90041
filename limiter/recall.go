package limiter

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/whole"
	"github.com/rlstore/rlstore/internal/wire"
)

// If a policy gains or loses a pool, its keys move to other slots, but the answers for retries stay behind. As long as
// those last, a request that may be a retry first goes to its former slot, in a [wire.Batch.Recall]. See
// docs/decisions/0004.

// recall answers the requests of a plan that their former shards have answered before.
func (l *Limiter) recall(ctx context.Context, pl *plan, opts Options) error {
	hasMoved := func(r *plannedRequest, op *wire.Op) bool {
		if op.Kind.ActsOnHold() || !pl.hasMoved[op.PolicyIndex] {
			return false
		}
		return l.catalog.Route(pl.sets[op.PolicyIndex].OtherSlot(op.Key)) != r.shard
	}
	var all, withIDs []int
	firstHasMoved, hasIDs := false, false
	for i, ops := range whole.Split(pl.batch) {
		r, op := &pl.requests[i], &ops[0]
		if !r.needsShard() {
			continue
		}
		all, hasIDs = append(all, i), hasIDs || op.RequestID != ""
		firstHasMoved = firstHasMoved || len(all) == 1 && hasMoved(r, op)
		if op.RequestID != "" && !pl.batch.Atomic && hasMoved(r, op) {
			withIDs = append(withIDs, i)
		}
	}
	// The answer to a batch that must stay whole is with its first key.
	if b := pl.batch; firstHasMoved && (b.Session.MayRepeat() || b.Atomic && hasIDs) {
		if err := l.recallRequests(ctx, pl, all, wire.Batch{Atomic: b.Atomic, Session: b.Session}, opts); err != nil {
			return err
		}
	}
	withIDs = slices.DeleteFunc(withIDs, func(i int) bool { return pl.requests[i].isRecalled })
	if len(withIDs) == 0 {
		return nil
	}
	return l.recallRequests(ctx, pl, withIDs, wire.Batch{}, opts)
}

// recallRequests sends the requests with the given indexes in b, which is still empty. If a former shard doesn't answer,
// nobody knows whether they have been charged. So they fail, or their failure rules decide.
func (l *Limiter) recallRequests(ctx context.Context, pl *plan, indexes []int, b wire.Batch, opts Options) error {
	b.Recall, b.CallerID, b.Policies = true, pl.batch.CallerID, pl.batch.Policies
	for i, ops := range whole.Split(pl.batch) {
		if _, isChosen := slices.BinarySearch(indexes, i); isChosen {
			for _, op := range ops {
				b.Add(op)
			}
		}
	}
	ask := l.planRecall(&b)
	for n, i := range indexes {
		ask.requests[n].hasFailureRule = pl.requests[i].hasFailureRule
	}
	if err := ask.split(); err != nil {
		return err
	}
	encoded, err := l.sendPlan(ctx, ask, Options{origin: opts.origin, ErrorsAsResults: true})
	if err != nil && api.AsProblem(err).Code == api.NotFound { // an atomic batch fails as a whole
		return nil
	} else if err != nil {
		return err
	}
	for _, part := range ask.parts {
		if part.err != nil && pl.mustStayWhole() { // each of its attempts must leave the same requests to the shard
			return part.err
		}
	}
	return pl.takeRecalled(indexes, encoded)
}

// planRecall routes the requests of b by the slots that their policies don't use now. So a leader accepts a recall only once
// it knows of the edit, and no longer charges the keys itself.
func (l *Limiter) planRecall(b *wire.Batch) *plan {
	pl := newPlan(b, Options{})
	l.resolver.resolveRequests(pl)
	for i, ops := range whole.Split(b) {
		if r := &pl.requests[i]; i > 0 && pl.mustStayWhole() {
			r.slot = pl.requests[0].slot
		} else if r.needsShard() {
			r.slot = pl.budgets[r.from].set.OtherSlot(ops[0].Key)
		}
	}
	pl.slotMapVersion = 0 // the shards are outdated
	pl.route(l.catalog)
	return pl
}

// takeRecalled keeps the responses in the reply to a recall, except those which say that nothing was saved.
func (pl *plan) takeRecalled(indexes []int, encoded []byte) error {
	reply, err := wire.DecodeReply(encoded)
	if err != nil {
		return malformedReply(err)
	}
	pl.isReplayed = pl.isReplayed || reply.Replayed
	for _, i := range indexes {
		r := &pl.requests[i]
		var resp whole.Response
		if err := resp.Read(reply, len(pl.budgetsOf(r))); err != nil {
			return malformedReply(err)
		}
		if r.isRecalled = reply.Replayed || resp[0].Code != api.NotFound; r.isRecalled {
			pl.recalled = with(pl.recalled, i, resp)
		}
	}
	return nil
}
