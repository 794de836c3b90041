package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/wire"
)

// Single calls, batches, [adapterStore] and [entryPoint] all take the same path. Package localdecide has the rules, which
// a node follows, too.
//
//	decideFromMemory   answers what is invalid or served from memory  memory.go
//	finish
//	    awaitMemory    waits for leases and reports                   memory.go
//	    run            asks the cluster                               call.go
//	    decideInOutage for what the cluster has not answered          unavailable.go
//
// Only [Client.Take] has a shortcut, for a take that is served from memory without waiting.

// opResult is the result of a single request.
type opResult struct {
	Decision
	refunded int64           // tokens that a refund gave back
	hold     wire.HoldResult // set for a reservation or a permit
}

// submitOp applies options to an operation, and decides it.
func (c *Client) submitOp(ctx context.Context, policy string, op wire.Op, opts ...TakeOption) (opResult, error) {
	item := newItem(policy, op, opts)
	return c.submit(ctx, &item)
}

// submit decides a single request.
func (c *Client) submit(ctx context.Context, item *batcher.Item) (opResult, error) {
	call := c.newSingleCall(item)
	return c.finishSingle(ctx, call, call.decideFromMemory())
}

// finishSingle is [clusterCall.finish] for a call from newSingleCall, which it frees.
func (c *Client) finishSingle(ctx context.Context, call *clusterCall, waits []localdecide.Wait) (opResult, error) {
	defer func() { // also after a panic in the application's logger
		if call.abandoned != nil {
			c.tasks.Go(func() { c.finishAbandoned(call) })
		} else {
			c.freeCall(call)
		}
	}()
	call.finish(ctx, waits)
	if err := call.abandoned; err != nil {
		return opResult{}, err
	}
	return opResult{call.results[0].Decision, call.refunded, call.hold}, call.results[0].Err
}

func (c *Client) newSingleCall(item *batcher.Item) *clusterCall {
	call := c.newCall(1)
	call.Items[0], call.results = *item, call.singleResult[:]
	call.start, call.operation, call.isSingle = time.Now(), item.Kind.String(), true
	call.onlyCluster = item.Kind != wire.Take // [Client.Peek] promises the cluster's own state
	return call
}

// begin prepares a call whose caller keeps the results.
func (call *clusterCall) begin() {
	for i := range call.Items {
		call.Items[i].Index = i
	}
	call.start, call.results = time.Now(), make([]BatchResult, len(call.Items))
}

// decideEach decides the requests of a call independently of each other.
func (c *Client) decideEach(ctx context.Context, call *clusterCall) ([]BatchResult, error) {
	if len(call.Items) == 0 {
		return nil, nil
	}
	if err := c.checkOpen(ctx); err != nil {
		return nil, err
	}
	call.begin()
	sent := call.finish(ctx, call.decideFromMemory())
	isDecided := func(r BatchResult) bool { return r.Err == nil }
	if len(sent) > 0 && !c.dir.Connected() && !slices.ContainsFunc(call.results, isDecided) {
		return nil, call.results[sent[0].Index].Err
	}
	return call.results, nil
}

// maxAtomicBytes limits the size of an atomic batch. Even with its policies, it stays below api.MaxBody.
const maxAtomicBytes = 2 << 20

// takeAtomically is TakeBatch with [Atomic].
func (c *Client) takeAtomically(ctx context.Context, call *clusterCall) ([]BatchResult, error) {
	if err := c.checkOpen(ctx); err != nil {
		return nil, err
	}
	if err := checkAtomic(call.Items); err != nil {
		return nil, err
	}
	call.begin()
	call.Atomic, call.onlyCluster = true, !c.areUnenforced(call.Items)
	call.finish(ctx, call.decideFromMemory())
	if err := call.results[0].Err; !c.dir.Connected() || errors.Is(err, ErrCrossShard) { // it concerns the whole batch
		return nil, err
	}
	return call.results, nil
}

// checkAtomic returns an error if the cluster would reject an atomic batch.
func checkAtomic(items []batcher.Item) error {
	ops, size := 0, 0
	for i := range items {
		if err := checkItem(&items[i]); err != nil {
			return fmt.Errorf("request %d: %w", i, err)
		}
		ops, size = ops+items[i].Len(), size+items[i].Size()
	}
	switch {
	case ops > api.MaxBatch:
		return invalidRequest("an atomic batch can have at most %d requests", api.MaxBatch)
	case size > maxAtomicBytes:
		return errorFromProblem(api.NewProblem(api.PayloadTooLarge,
			"the atomic batch is too large: %d bytes; the limit is %d", size, maxAtomicBytes))
	}
	return nil
}

// finish decides the items that decideFromMemory has left. It returns those that it has tried to send.
func (call *clusterCall) finish(ctx context.Context, waits []localdecide.Wait) (sent []batcher.Item) {
	call.client.freezes.Watch()
	defer call.client.freezes.Unwatch()
	start := call.start
	if len(waits) > 0 {
		call.awaitMemory(ctx, waits)
	}
	sent = call.Items
	for rest := sent; len(rest) > 0; {
		n := call.itemsThatFit(rest)
		call.Items, rest = rest[:n], rest[n:]
		call.run(ctx)
		if call.abandoned != nil {
			return sent
		}
		if len(rest) > 0 {
			call.start = time.Now() // see timeout.go
		}
	}
	for i := range sent {
		if call.results[sent[i].Index].Err != nil {
			call.decideInOutage(ctx, start, &sent[i])
		}
	}
	call.forgetDeletedPolicies(ctx, sent)
	return sent
}

// itemsThatFit returns how many of the items go into the next batch.
func (call *clusterCall) itemsThatFit(items []batcher.Item) int {
	if len(items) == 1 || call.Atomic {
		return len(items)
	}
	ops, size := 0, 0
	for i := range items {
		ops, size = ops+items[i].Len(), size+items[i].Size()
		if i > 0 && (ops > api.MaxBatch || size > batcher.MaxBatchBytes) {
			return i
		}
	}
	return len(items)
}
