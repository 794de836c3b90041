package client

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Package membucket decides what needs no store. This file connects it to the client.

// mayUseMemory reports whether to pass an item to [membucket.Table.Before]. A wait is only valid for takes.
func mayUseMemory(item *batcher.Item) bool {
	return item.Inline == "" && item.Also == nil && (item.MaxWaitMS == 0 || item.Kind == wire.Take)
}

// awaitMemory finishes a decision if it is pending. start is when the caller began to wait.
func (c *Client) awaitMemory(ctx context.Context, start time.Time, item *batcher.Item,
	mem membucket.Decision) (membucket.Decision, error) {
	if mem.Verdict != membucket.Pending {
		return mem, nil
	}
	ctx, cancel := c.withTimeoutSince(ctx, start, c.hasFailureRule(item))
	defer cancel()
	shard := c.senders.ForKey(item.Policy, item.Key)
	mem, err := shard.Await(ctx, start, mem)
	if err != nil {
		return mem, c.outageError(ErrUnavailable, shard.LastError(), err)
	}
	return mem, nil
}

// handOver reports what this client has spent from memory, for one policy or for all if the name is "". If the store
// doesn't answer in time, the reports follow later.
func (c *Client) handOver(ctx context.Context, policy string) { c.handOverTag(ctx, policy, "") }

// handOverTag is like handOver for the keys with a tag, or for all if it is "".
func (c *Client) handOverTag(ctx context.Context, policy, tag string) {
	pending := c.memory.HandOverAll(policy, tag)
	if len(pending) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	for _, d := range pending {
		_, _ = d.Await(ctx)
	}
}

// decide finishes a take, a refund or a reset. mem is the result of [membucket.Table.Before].
func (c *Client) decide(ctx context.Context, item *batcher.Item, mem membucket.Decision) (res opResult, err error) {
	start := time.Now()
	if mem, err = c.awaitMemory(ctx, start, item, mem); mem.Decided() {
		res.setFromMemory(item, &mem, nil)
		res.refunded = mem.Refunded
		return res, nil
	}
	if err == nil {
		res, err = c.submitItem(ctx, start, item)
	}
	if err != nil && item.Also == nil { // submitBudgets has applied its own rule
		var policy *wire.LimitSet
		if mem, policy, err = c.decideInOutage(ctx, start, item, err); err == nil {
			res.setFromMemory(item, &mem, policy)
		}
	}
	return res, err
}

// setFromMemory sets d to the decision of a lease, a bucket or a failure rule. policy is only needed if that rule is
// open, and is nil even then if the client doesn't know it.
func (d *Decision) setFromMemory(item *batcher.Item, mem *membucket.Decision, policy *wire.LimitSet) {
	if item.Kind == wire.Take {
		d.Receipt = mem.ReceiptText(item.Cost)
	}
	if mem.Source == wire.FromOpen {
		d.Allowed, d.Policy, d.Key, d.Cost, d.Source = true, item.Policy, item.Key, item.Cost, api.SourceOpen
		if policy != nil {
			d.Mode, d.PolicyRevision = policy.ModeName(), policy.Revision
		}
		return
	}
	set, limits := mem.LastState.Set, membucket.Cached(mem.LastState, limitStates)
	binding := &limits[mem.Binding]
	d.Allowed = mem.Verdict == membucket.Allowed
	d.Policy, d.Key, d.Cost = item.Policy, item.Key, item.Cost
	d.LimitName, d.Unit = binding.Name, binding.Unit
	d.Limit, d.Window, d.Rate, d.Per = binding.Limit, binding.Window, binding.Rate, binding.Per
	d.Remaining = mem.Remaining
	d.RetryAfter, d.ResetAfter, d.Wait = mem.RetryAfter.Duration(), mem.ResetAfter.Duration(), mem.Wait
	d.Mode, d.PolicyRevision = set.ModeName(), set.Revision
	d.Source = mem.Source.String()
	if mem.Source != wire.FromLocal {
		d.Commit = mem.LastState.Commit
	}
	if len(limits) > 1 {
		d.Limits = limits
	}
}
