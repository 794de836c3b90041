package limiter

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
)

// If a policy gains or loses a pool, its keys move to other slots, but the answers for retries stay behind. As long as
// those last, a request that may be a retry first goes to its former slot, in a [wire.Batch.Recall]. It does so even if
// both slots seem to be in one shard, because a fork may be dividing them. See docs/decisions/0004.

// A shard stores the reply to a numbered batch by position, and with its first key. So all attempts must have the same
// requests, whatever they have recalled. The shard only skips those that it must not decide.

// recallTimeout is for the Go client, which must get its error before it gives up the attempt and calls its outcome unknown.
const recallTimeout = time.Second

// recall answers the requests of a plan that their former shards have answered before. It fails only for a batch that
// must stay whole.
func (l *Limiter) recall(ctx context.Context, pl *plan, opts Options) error {
	if pl.batch.Session.MayRepeat() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, recallTimeout)
		defer cancel()
	}
	var all, movedIDs []int
	firstHasMoved, hasIDs := false, false
	for i, ops := range multibudget.Split(pl.batch) {
		op := &ops[0]
		if !pl.requests[i].needsShard() {
			continue
		}
		hasMoved := !op.Kind.ActsOnHold() && pl.hasMoved[op.PolicyIndex]
		firstHasMoved, hasIDs = firstHasMoved || all == nil && hasMoved, hasIDs || op.RequestID != ""
		if all = append(all, i); hasMoved && op.RequestID != "" && !pl.batch.Atomic {
			movedIDs = append(movedIDs, i)
		}
	}
	// The answer to a batch that must stay whole is with its first key.
	b := pl.batch
	mayRepeatNumber, mayRepeatIDs := b.Session.MayRepeat() && !b.IsFirst, b.Atomic && hasIDs
	if firstHasMoved && (mayRepeatNumber || mayRepeatIDs) {
		if err := l.recallRequests(ctx, pl, all, wire.Batch{Atomic: b.Atomic, Session: b.Session}, opts); err != nil {
			return err
		}
	}
	if movedIDs = slices.DeleteFunc(movedIDs, func(i int) bool { return pl.delegated[i] != nil }); len(movedIDs) == 0 {
		return nil
	}
	return l.recallRequests(ctx, pl, movedIDs, wire.Batch{}, opts)
}

var errNoRecall = delivery.TryLater(api.NoLeader,
	"timed out checking the key's former shard for an earlier attempt")

// recallRequests sends the requests with the given indexes in b, which is still empty. If a former shard doesn't answer,
// nobody knows whether they have been charged. So they fail, or their outage fallbacks decide.
func (l *Limiter) recallRequests(ctx context.Context, pl *plan, indexes []int, b wire.Batch, opts Options) error {
	b.Recall = true
	ask := l.planRecall(pl.fill(&b, indexes))
	for n, i := range indexes {
		ask.requests[n].HasFallback = pl.requests[i].HasFallback
	}
	if err := ask.split(); err != nil {
		return err
	}
	var encoded []byte
	err := l.askShards(ctx, ask, Options{origin: opts.origin})
	if err == nil {
		l.applyFallbacks(ask)
		encoded, err = ask.reply(Options{ErrorsAsResults: !ask.mustStayWhole()})
	}
	switch {
	case err != nil && api.AsProblem(err).Code == api.NotFound: // an atomic batch fails as a whole
		return nil
	case err != nil && api.AsProblem(err).Outcome == api.Unknown: // a recall applies nothing
		return errNoRecall
	case err != nil:
		return err
	}
	responses, isReplayed, err := pl.responsesIn(encoded, indexes)
	if err != nil {
		return err
	}
	pl.isReplayed = pl.isReplayed || isReplayed
	for n, i := range indexes {
		if responses[n][0].Code == api.OutcomeUnknown {
			responses[n] = failure(errNoRecall, len(responses[n]))
		}
		switch asked, r := &ask.requests[n], &pl.requests[i]; {
		case ask.poolHasChanged(asked) && pl.mustStayWhole():
			return delivery.ErrPoolChanged
		case ask.poolHasChanged(asked):
			r.problem = delivery.ErrPoolChanged
		case isReplayed:
			pl.delegate(i, responses[n])
		case responses[n][0].Code == api.NotFound:
		case pl.batch.Session.MayRepeat() && !pl.batch.Atomic:
			pl.delegated, pl.needsRewrite, r.isSkipped = with(pl.delegated, i, responses[n]), true, true
		default:
			pl.delegate(i, responses[n])
		}
	}
	return nil
}

// planRecall routes the requests of b by the slots that their policies don't use now. So a leader accepts a recall only once
// it knows of the edit, and no longer charges the keys itself.
func (l *Limiter) planRecall(b *wire.Batch) *plan {
	pl := newPlan(b, Options{})
	l.resolver.resolveRequests(pl)
	for i, ops := range multibudget.Split(b) {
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
