package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/sender"
	"github.com/rlstore/rlstore/internal/wire"
)

// storeCall gets results from the store for one caller. Package sender batches and retries its items. This file
// adds the client's timeout, tracing and errors.
type storeCall struct {
	sender.Call
	c       *Client
	start   time.Time     // the client's timeout counts from here
	results []BatchResult // by Item.Index

	// Only for a call with one item.
	refunded int64
	hold     wire.HoldOutcome

	itemBuffer   []sender.Item  // backing array for Items
	singleResult [1]BatchResult // the results of sendItem
}

// newCall returns a call with n items, which the caller must set. Pass it to freeCall afterwards.
func (c *Client) newCall(n int) *storeCall {
	cl, _ := c.callPool.Get().(*storeCall)
	if cl == nil {
		cl = &storeCall{c: c}
		cl.Receive = cl.receive
	}
	cl.itemBuffer = slices.Grow(cl.itemBuffer[:0], n)[:n]
	cl.Items = cl.itemBuffer
	return cl
}

// freeCall lets another caller reuse the memory of a call.
func (c *Client) freeCall(cl *storeCall) {
	cl.Atomic = false
	cl.results, cl.singleResult = nil, [1]BatchResult{}
	cl.refunded, cl.hold = 0, wire.HoldOutcome{}
	c.callPool.Put(cl)
}

// opResult is the result of a single operation.
type opResult struct {
	Decision
	refunded int64            // by a refund
	hold     wire.HoldOutcome // of a reservation or a permit
}

// send applies options to an operation, sends it to the store, and waits for the result.
func (c *Client) send(ctx context.Context, policy string, op wire.Op, opts ...TakeOption) (opResult, error) {
	it := newItem(policy, op, opts)
	return c.sendItem(ctx, time.Now(), &it)
}

// sendItem is like send. start is when the caller began to wait.
func (c *Client) sendItem(ctx context.Context, start time.Time, it *sender.Item) (opResult, error) {
	if err := checkItem(it); err != nil {
		return opResult{}, err
	}
	cl := c.newCall(1)
	defer c.freeCall(cl)
	cl.start, cl.Items[0], cl.results = start, *it, cl.singleResult[:]
	cl.run(ctx, it.Kind.String())
	return opResult{cl.results[0].Decision, cl.refunded, cl.hold}, cl.results[0].Err
}

// run gets a result or an error for each item. operation is for the tracer.
func (cl *storeCall) run(ctx context.Context, operation string) {
	if tracer := cl.c.tracer; tracer != nil {
		var end func(error)
		cl.Trace, end = tracer(ctx, operation, cl.Items[0].Policy)
		defer func() { end(cl.firstError()) }()
	}
	if err := cl.connect(ctx); err != nil {
		for _, it := range cl.Items {
			cl.results[it.Index].Err = err
		}
		return
	}
	cl.c.senders.Start(&cl.Call, cl.start)
	cl.wait(ctx)
	for i := range cl.Items {
		if it := &cl.Items[i]; it.Failure != nil {
			cl.results[it.Index].Err = cl.c.failureError(it.Failure)
		}
	}
}

var errNoNode = errors.New("no node is responding; calls fail immediately until one does")

// connect waits until the client knows the cluster.
func (cl *storeCall) connect(ctx context.Context) error {
	c := cl.c
	if err := c.checkOpen(ctx); err != nil || c.dir.Connected() {
		return err
	}
	if c.dir.Breaker.IsOpen() {
		return newError(ErrUnavailable, c.dir.RefreshError(), errNoNode)
	}
	ctx, cancel := c.untilClosed(c.withTimeoutSince(ctx, cl.start, cl.hasFailureRule()))
	defer cancel()
	if err := c.dir.Connect(ctx); ctx.Err() == nil {
		return transportError(err)
	}
	c.dir.Breaker.RecordFailure(cl.start, c.dir.RefreshError())
	return newError(ErrUnavailable, c.dir.RefreshError(), c.stopReason(ctx))
}

// recheckInterval is how often wait checks for a failure rule, once the client's timeout has passed.
const recheckInterval = 100 * time.Millisecond

// wait waits for the call, and stops it when ctx ends or the client's timeout passes. If ctx has a later deadline,
// the timeout applies only to takes with a failure rule. The client may learn that rule later, from the response to
// any call, so wait keeps checking.
func (cl *storeCall) wait(ctx context.Context) {
	for d := cl.c.timeout - time.Since(cl.start); !cl.Wait(ctx, d); d = recheckInterval {
		if ctx.Err() != nil {
			cl.Stop(ctx.Err())
		} else if timeoutApplies(ctx, cl.hasFailureRule()) {
			cl.Stop(fmt.Errorf("no response within the client's timeout of %v: %w",
				cl.c.timeout, context.DeadlineExceeded))
		}
	}
}

func (cl *storeCall) hasFailureRule() bool {
	for i := range cl.Items {
		if !cl.Atomic && cl.c.hasFailureRule(&cl.Items[i]) {
			return true
		}
	}
	return false
}

// firstError returns the first error among the results, or nil.
func (cl *storeCall) firstError() error {
	for i := range cl.results {
		if err := cl.results[i].Err; err != nil {
			return err
		}
	}
	return nil
}

// receive records an item's result. Senders call it concurrently, but for different items.
func (cl *storeCall) receive(it *sender.Item, set *wire.LimitSet, r *wire.Result) {
	if r.Status == wire.StatusError {
		cl.results[it.Index].Err = problemError(r.Problem())
		return
	}
	d := &cl.results[it.Index].Decision
	d.Policy, d.Key, d.Cost = it.Policy, it.Key, it.Cost
	d.inline, d.costs = it.Inline, it.Costs
	d.Commit, d.Duplicate = r.Commit, r.Duplicate
	if len(cl.results) == 1 {
		cl.refunded = r.Refunded
		if r.Hold != nil {
			cl.hold = *r.Hold
		}
	}
	if it.Kind == wire.Refund || it.Kind == wire.Reset {
		cl.c.memory.ForgetDenial(it.Policy, it.Key)
	}
	if set == nil {
		return
	}
	cl.c.memory.Learn(it.Policy, &it.Op, set, r)
	d.Allowed = r.Allowed(set) && (r.Status != wire.StatusState || it.Kind == wire.Peek)
	d.Wait, d.Shadowed = wire.FromMicros(r.WaitUS), r.Shadowed
	d.State.fill(set, r, it.Kind)
	if it.Kind == wire.Take {
		d.Source = set.SourceName()
	}
}
