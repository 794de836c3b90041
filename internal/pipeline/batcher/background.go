package batcher

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// backgroundTimeout is for lease requests, syncs and probes. It leaves time to give up on an unresponsive leader and
// find the new one, however short the callers' timeouts are.
const backgroundTimeout = 5 * time.Second

// Await finishes a decision that is pending on a request to this shard. If the shard is down, the verdict is Undecided
// at once. start is when the caller began to wait. Await fails only if ctx ends.
func (s *Sender) Await(ctx context.Context, start time.Time, d membucket.Decision) (membucket.Decision, error) {
	return s.AwaitUntil(ctx, start, d, nil)
}

// AwaitUntil is like Await, but also gives up with the verdict Undecided when outage is closed.
func (s *Sender) AwaitUntil(ctx context.Context, start time.Time, d membucket.Decision,
	outage <-chan struct{}) (membucket.Decision, error) {
	if s.Breaker.IsOpen() {
		return membucket.Decision{Verdict: membucket.Undecided}, nil
	}
	d, err := d.AwaitUntil(ctx, outage)
	if errors.Is(err, context.DeadlineExceeded) {
		s.recordFailure(start, err, false, false)
	}
	return d, err
}

// SendInBackground sends a lease request or a sync, without waiting for it. It is for [membucket.Config.Send].
func (senders *Senders) SendInBackground(req *membucket.Request) {
	c := &Call{Receive: func(item *Item, resp multibudget.Response) { req.SetResult(item.Index, resp[0].Set, &resp[0].Result) }}
	c.ignoreBreaker = req.Final
	for i, op := range req.Ops {
		c.Items = append(c.Items, Item{Request: multibudget.Request{Op: op, Policy: req.Policy}, Index: i})
	}
	senders.Freezes.Watch()
	senders.Start(c, time.Now()) // not in the goroutine, so that requests keep their order
	senders.Tasks.Go(func() {
		defer senders.Freezes.Unwatch()
		switch {
		case c.Wait(context.Background(), backgroundTimeout):
		case slices.ContainsFunc(req.Ops, func(op wire.Op) bool { return op.Kind == wire.Sync }):
			// Wait for as long as the batch is being retried. If its outcome stayed unknown, the next sync would
			// charge the same tokens again.
			c.awaitParts(context.DeadlineExceeded)
		default:
			c.Stop(context.DeadlineExceeded)
		}
		for i, item := range c.Items {
			if f := item.Failure; f != nil && f.Rejection != nil && IsAuthError(f.Rejection) {
				// Later takes must ask the cluster, and get this error.
				req.SetResult(i, nil, &wire.Result{Status: wire.StatusError, Code: api.Unauthorized})
			}
		}
		isUnknown := func(item Item) bool { return item.Failure != nil && item.Failure.MaybeApplied }
		if !slices.ContainsFunc(c.Items, isUnknown) {
			req.SetNotApplied()
		}
		req.Finish()
	})
}
