package client

import (
	"cmp"
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Package membucket decides the takes of leased and soft policies. This file connects it to the client.

// takeFromMemory sets d from a lease or a soft bucket. It may wait for a lease. If ok is false, the store must decide.
func (c *Client) takeFromMemory(ctx context.Context, it *item, d *Decision) (ok bool, err error) {
	local := c.memory.Take(it.policy, it.Key, it.Cost)
	if local.Verdict == membucket.Wait {
		start := time.Now()
		if local, err = c.memory.Await(ctx, local, it.Cost); err != nil && err == ctx.Err() {
			c.dir.routes.Load().sender(it).breaker.RecordFailure(start, err)
			return true, newError(ErrUnavailable, nil, err)
		}
	}
	switch {
	case err == nil:
		return d.setFromMemory(it, &local), nil
	case isUnavailable(err): // even if the lease was granted, the take was not applied
		return true, newError(ErrUnavailable, underlyingError(err), nil)
	}
	return true, err
}

// setFromMemory sets d to a bucket's decision. It returns false if there is none.
func (d *Decision) setFromMemory(it *item, local *membucket.Decision) bool {
	if !local.Final() {
		return false
	}
	set, limits := local.State.Set, local.State.Derived.([]LimitState)
	tightest := &limits[local.Binding]
	d.Allowed, d.Policy, d.Key, d.Cost = local.Verdict == membucket.Allowed, it.policy, it.Key, it.Cost
	d.LimitName, d.Limit, d.Window, d.Remaining = tightest.Name, tightest.Limit, tightest.Window, local.Remaining
	d.RetryAfter, d.ResetAfter = time.Duration(local.RetryAfter), time.Duration(local.ResetAfter)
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

// limitsOf implements [membucket.Config.Derive].
func limitsOf(state *membucket.StoreState) any {
	limits := make([]LimitState, len(state.Set.Limits))
	for i, l := range state.Set.Limits {
		limits[i] = limitState(&l, state.Values[i])
	}
	return limits
}

// sendLeaseRequest implements [membucket.Config.Send].
func (c *Client) sendLeaseRequest(req *membucket.Request) {
	timeout := c.timeout
	if req.Ops[len(req.Ops)-1].Kind == wire.Sync {
		// After a timeout, the next sync would charge the same tokens again. So wait for as
		// long as the batch is retried.
		timeout = maxRetryTime
	}
	cl := c.newCall(len(req.Ops), timeout)
	cl.request = req
	items := make([]item, len(req.Ops))
	for i, op := range req.Ops {
		items[i] = item{call: cl, index: i, policy: req.Policy, Op: op}
	}
	c.dir.routes.Load().bySlot[api.Slot(req.Key)].submit(items) // the store has answered before, so there are routes
}

// endLeaseRequest ends the request of a call that is done. This may send more requests, so no lock may be held.
func (cl *call) endLeaseRequest() {
	var lastErr error
	for i := range cl.results {
		err := cl.results[i].Err
		if isAuthError(err) { // so that later takes ask the store, and get the same error
			cl.request.Result(i, nil, &wire.Result{Status: wire.StatusError})
		}
		lastErr = cmp.Or(err, lastErr)
	}
	cl.request.End(lastErr)
	cl.recycle()
}
