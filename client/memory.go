package client

import (
	"cmp"
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/sender"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Package membucket decides the takes of leased and soft policies. This file connects it to the client.

// takeFromMemory sets d from a lease or a soft bucket. It may wait for a lease. If ok is false, the store must decide.
func (c *Client) takeFromMemory(ctx context.Context, it *draftItem, d *Decision) (ok bool, err error) {
	local := c.memory.TakeIfKnown(it.Policy, it.Key, it.Cost)
	if local.Verdict == membucket.Wait {
		if local, err = c.awaitLease(ctx, it, local); err != nil {
			return true, err
		}
	}
	return d.setFromMemory(&it.Item, &local), nil
}

// awaitLease finishes a take whose verdict was Wait.
func (c *Client) awaitLease(ctx context.Context, it *draftItem, local membucket.Decision) (membucket.Decision, error) {
	it.waitingSince = time.Now()
	ctx, cancel := c.withTimeoutSince(ctx, it.waitingSince, c.hasFailureRule(&it.Item))
	defer cancel()
	local, err := c.memory.Await(ctx, local, it.Cost)
	switch {
	case err != nil && err == ctx.Err():
		s := c.senderOf(&it.Item)
		s.Breaker.RecordFailure(it.waitingSince, err)
		return local, c.outageError(ErrUnavailable, s.LastError(), err)
	case isUndecided(err): // even if the lease was granted, the take was not applied
		return local, newError(ErrUnavailable, underlyingError(err), nil)
	}
	return local, err
}

// setFromMemory sets d to a bucket's decision. It returns false if there is none.
func (d *Decision) setFromMemory(it *sender.Item, local *membucket.Decision) bool {
	if !local.Final() {
		return false
	}
	set, limits := local.State.Set, local.State.Derived.([]LimitState)
	tightest := &limits[local.Binding]
	d.Allowed, d.Policy, d.Key, d.Cost = local.Verdict == membucket.Allowed, it.Policy, it.Key, it.Cost
	d.LimitName, d.Limit, d.Window, d.Remaining = tightest.Name, tightest.Limit, tightest.Window, local.Remaining
	d.RetryAfter, d.ResetAfter = local.RetryAfter, local.ResetAfter
	d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
	switch local.Source {
	case wire.FromLease:
		d.Source, d.Commit = api.SourceLease, local.State.Commit
	case wire.FromSoft:
		d.Source, d.Commit = api.SourceSoft, local.State.Commit
	default:
		d.Source = api.SourceLocal
	}
	if len(limits) > 1 {
		d.Limits = limits
	}
	return true
}

// limitsOf is the client's [membucket.Config.Derive]. It converts the limits once, instead of for each take.
func limitsOf(state *membucket.StoreState) any {
	limits := make([]LimitState, len(state.Set.Limits))
	for i, l := range state.Set.Limits {
		limits[i] = limitState(&l, state.Values[i])
	}
	return limits
}

// sendLeaseRequest is the client's [membucket.Config.Send].
func (c *Client) sendLeaseRequest(req *membucket.StoreRequest) {
	cl := c.newCall(len(req.Ops), make([]BatchResult, len(req.Ops)))
	cl.lease = req
	for i, op := range req.Ops {
		cl.add(&sender.Item{Op: op, Policy: req.Policy}, i)
	}
	if req.Ops[len(req.Ops)-1].Kind == wire.Sync {
		// After a timeout, the next sync would charge the same tokens again. So wait for as
		// long as the batch is retried.
		cl.timeout = sender.MaxRetryTime
	}
	// Submitting before the goroutine starts keeps requests in order.
	// The client is connected, because the store has answered before.
	cl.submit(cl.items, true)
	c.tasks.Go(func() {
		defer cl.free()
		cl.wait(context.Background())
		var lastErr error
		for i, r := range cl.results {
			if transport.IsAuthError(r.Err) { // so that later takes ask the store, and get the same error
				req.Result(i, nil, &wire.Result{Status: wire.StatusError})
			}
			lastErr = cmp.Or(r.Err, lastErr)
		}
		req.End(lastErr)
	})
}
