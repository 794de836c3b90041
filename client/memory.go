package client

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Package membucket serves takes from memory. This file connects it to the client.

// mayUseMemory reports whether to pass an item to memory before it has been checked.
func mayUseMemory(item *batcher.Item) bool {
	switch {
	case item.Kind.ActsOnHold(): // it has no key
		return false
	case len(item.Also) > 0: // never served from memory
		return true
	}
	isMisplacedWait := item.MaxWaitMS != 0 && item.Kind != wire.Take
	return item.Inline == "" && !isMisplacedWait && len(item.Receipts) <= 1
}

// decideFromMemory answers the items that are invalid or can be served from memory at once, and removes them from the
// call. It returns what the others wait for.
func (call *clusterCall) decideFromMemory() []localdecide.Wait {
	items := call.Items
	isMixed := slices.ContainsFunc(items[1:], func(item batcher.Item) bool { return item.Kind != items[0].Kind })
	memory := localdecide.Memory{Table: call.client.memory, StoreDecides: call.Atomic || isMixed}
	var buffer budgetBuffer
	var mem membucket.Decision
	left := 0
	for i := range items {
		item := &items[i]
		if !call.Atomic && call.repeatDenial(item) {
			continue
		}
		// This comes before the check, which takes longer than a take from memory.
		if mayUseMemory(item) && memory.BeforeCluster(item.Index, &item.Op, buffer.namesOf(item), &mem) {
			call.setFromBucket(item, &mem)
			continue
		}
		if !call.Atomic { // checkAtomic has seen those
			call.results[item.Index].Err = checkItem(item)
		}
		if call.results[item.Index].Err != nil {
			continue
		}
		if left != i {
			items[left] = *item
		}
		left++
	}
	call.Items = items[:left]
	return memory.Waits
}

// awaitMemory waits for leases and reports, and removes from the call the items that are then served from memory. An
// item whose wait fails isn't sent either, because the caller's time is up.
func (call *clusterCall) awaitMemory(ctx context.Context, waits []localdecide.Wait) {
	items, rest := call.Items, call.Items[:0]
	for i := range items {
		item := &items[i]
		var mem membucket.Decision
		var err error
		for ; len(waits) > 0 && waits[0].Request <= item.Index; waits = waits[1:] {
			if waits[0].Request == item.Index && err == nil { // earlier ones belong to invalid items
				mem, err = call.await(ctx, item, waits[0].Decision)
			}
		}
		switch {
		case mem.Decided():
			call.setFromBucket(item, &mem)
		case err != nil && call.Atomic:
			call.failAll(err)
			return
		case err != nil:
			call.results[item.Index].Err = err
			call.decideInOutage(ctx, call.start, item)
		default:
			rest = append(rest, *item)
		}
	}
	call.Items = rest
}

// failAll ends the call before anything is sent.
func (call *clusterCall) failAll(err error) {
	for i := range call.results {
		call.results[i].Err = err
	}
	call.Items = nil
}

// await finishes a pending decision about an item.
func (call *clusterCall) await(ctx context.Context, item *batcher.Item, mem membucket.Decision) (membucket.Decision, error) {
	c := call.client
	limited, cancel := c.withTimeoutSince(ctx, call.start, !call.onlyCluster && c.hasFallback(item))
	defer cancel()
	shard := c.senders.ForKey(item.Policy, item.Key)
	var outage <-chan struct{}
	if !call.onlyCluster && c.failsOpen(item) {
		outage = shard.Breaker.Opened()
	}
	mem, err := shard.AwaitUntil(limited, call.start, mem, outage)
	if err != nil {
		return mem, c.outageError(ErrUnavailable, shard.LastError(), c.nameTimeout(ctx, err))
	}
	return mem, nil
}

// flushKey flushes the keys of one policy, or of all if the name is "": it reports what this client has spent from
// memory. If the cluster doesn't answer in time, the reports follow later.
func (c *Client) flushKey(ctx context.Context, policy string) { c.flushTag(ctx, policy, "") }

// flushTag is like flushKey for the keys with a tag, or for all if it is "".
func (c *Client) flushTag(ctx context.Context, policy, tag string) {
	pending := c.memory.FlushAll(policy, tag)
	if len(pending) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	for _, d := range pending {
		_, _ = d.Await(ctx)
	}
}
