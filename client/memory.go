package client

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Package membucket decides the takes of leased and soft policies. This file connects it to the client.

// needsStore reports whether a take needs more than the decision from memory. A take that must wait goes to
// the store, which serves the callers of all processes in turn.
func needsStore(item *batcher.Item, mem *membucket.Decision) bool {
	return !mem.Decided() || mem.Verdict == membucket.Denied && item.MaxWaitMS > 0
}

// takeFromStore waits for a new lease if one was requested, and otherwise sends the take. If the store doesn't
// respond, the failure rule decides.
func (c *Client) takeFromStore(ctx context.Context, item *batcher.Item,
	mem membucket.Decision) (d Decision, err error) {
	start := time.Now()
	if mem.Verdict == membucket.AwaitLease {
		if mem, err = c.awaitLease(ctx, start, item, mem); err != nil {
			return c.decideInOutage(ctx, start, item, err)
		}
		if !needsStore(item, &mem) {
			d.setFromMemory(item, &mem)
			return d, nil
		}
	}
	res, err := c.submitItem(ctx, start, item)
	if err != nil {
		return c.decideInOutage(ctx, start, item, err)
	}
	return res.Decision, nil
}

// awaitLease finishes a take whose verdict was AwaitLease. start is when the take began waiting.
func (c *Client) awaitLease(ctx context.Context, start time.Time, item *batcher.Item,
	mem membucket.Decision) (membucket.Decision, error) {
	shard := c.senders.ForKey(item.Policy, item.Key)
	if shard.Breaker.IsOpen() {
		return membucket.Decision{Verdict: membucket.Undecided}, nil
	}
	ctx, cancel := c.withTimeoutSince(ctx, start, c.hasFailureRule(item))
	defer cancel()
	mem, err := mem.Await(ctx)
	if err != nil {
		shard.Breaker.RecordFailure(start, err)
		return mem, c.outageError(ErrUnavailable, shard.LastError(), err)
	}
	return mem, nil
}

// setFromMemory sets d to the decision of a lease or a bucket.
func (d *Decision) setFromMemory(item *batcher.Item, mem *membucket.Decision) {
	set, limits := mem.LastState.Set, membucket.Cached(mem.LastState, limitStates)
	binding := &limits[mem.Binding]
	d.Allowed = mem.Verdict == membucket.Allowed
	d.Policy, d.Key, d.Cost = item.Policy, item.Key, item.Cost
	d.LimitName, d.Unit = binding.Name, binding.Unit
	d.Limit, d.Window = binding.Limit, binding.Window
	d.Remaining = mem.Remaining
	d.RetryAfter, d.ResetAfter, d.Wait = mem.RetryAfter, mem.ResetAfter, mem.Wait
	d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
	d.Source = mem.Source.String()
	if mem.Source != wire.FromLocal {
		d.Commit = mem.LastState.Commit
	}
	if len(limits) > 1 {
		d.Limits = limits
	}
}
