package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/wire"
)

// storeCall gets results from the store for one caller. Package batcher batches and retries its items. This file
// adds the client's timeout, tracing and errors.
type storeCall struct {
	batcher.Call
	client    *Client
	start     time.Time         // the client's timeout counts from here
	results   []BatchResult     // by Item.Index
	encodable []encodableResult // like results; only for a door
	merges    []budgetMerge     // like results; only if items share one
	operation string            // what decideEach tells the tracer; "" means a batch

	// Only for a call with one result.
	refunded int64
	hold     wire.HoldResult

	itemBuffer   []batcher.Item // backing array for Items
	singleResult [1]BatchResult // the results of submitItem

	singleEncodable [1]encodableResult // backing array for encodable
}

// newCall returns a call with n items, which the caller must set. Pass it to freeCall afterwards.
func (c *Client) newCall(n int) *storeCall {
	call, _ := c.callPool.Get().(*storeCall)
	if call == nil {
		call = &storeCall{client: c}
		call.Receive = call.receive
	}
	call.itemBuffer = slices.Grow(call.itemBuffer[:0], n)[:n]
	call.Items = call.itemBuffer
	return call
}

// freeCall lets another caller reuse the memory of a call.
func (c *Client) freeCall(call *storeCall) {
	call.Atomic, call.encodable, call.operation = false, nil, ""
	call.results, call.singleResult = nil, [1]BatchResult{}
	call.refunded, call.hold = 0, wire.HoldResult{}
	c.callPool.Put(call)
}

// opResult is the result of a single operation.
type opResult struct {
	Decision
	refunded int64           // tokens that a refund gave back
	hold     wire.HoldResult // set for a reservation or a permit
}

// submitOp applies options to an operation, and waits for the batcher to get its result from the store.
func (c *Client) submitOp(ctx context.Context, policy string, op wire.Op, opts ...TakeOption) (opResult, error) {
	item := newItem(policy, op, opts)
	return c.submitItem(ctx, time.Now(), &item)
}

// submitItem is like submitOp. start is when the caller began to wait.
func (c *Client) submitItem(ctx context.Context, start time.Time, item *batcher.Item) (opResult, error) {
	if err := checkItem(item); err != nil {
		return opResult{}, err
	}
	if item.Also != nil {
		return c.submitBudgets(ctx, item)
	}
	call := c.newCall(1)
	defer c.freeCall(call)
	call.start, call.Items[0], call.results = start, *item, call.singleResult[:]
	call.run(ctx, item.Kind.String())
	return opResult{call.results[0].Decision, call.refunded, call.hold}, call.results[0].Err
}

// run gets a result or an error for each item. operation is for the tracer.
func (call *storeCall) run(ctx context.Context, operation string) {
	if tracer := call.client.tracer; tracer != nil {
		var end func(error)
		call.Trace, end = tracer(ctx, operation, call.Items[0].Policy)
		defer func() { end(call.firstError()) }()
	}
	if err := call.connect(ctx); err != nil {
		for _, item := range call.Items {
			call.results[item.Index].Err = err
		}
		return
	}
	if call.fitToFormat(ctx); len(call.Items) == 0 {
		return
	}
	call.client.senders.Start(&call.Call, call.start)
	call.wait(ctx)
	for i := range call.Items {
		if item := &call.Items[i]; item.Failure != nil {
			call.results[item.Index].Err = call.client.errorFromBatcher(item.Failure)
		}
	}
}

var errNoNode = errors.New("no node is responding; calls fail immediately until one does")

// connect waits until the client knows the cluster.
func (call *storeCall) connect(ctx context.Context) error {
	c := call.client
	if err := c.checkOpen(ctx); err != nil || c.dir.Connected() {
		return err
	}
	if c.dir.Breaker.IsOpen() {
		return newError(ErrUnavailable, c.dir.RefreshError(), errNoNode)
	}
	ctx, cancel := c.untilClosed(c.withTimeoutSince(ctx, call.start, call.hasFailureRule()))
	defer cancel()
	if err := c.dir.Connect(ctx); ctx.Err() == nil {
		return toClientError(err)
	}
	c.dir.Breaker.RecordFailure(call.start, c.dir.RefreshError())
	return newError(ErrUnavailable, c.dir.RefreshError(), c.stopErr(ctx))
}

// recheckInterval is how often wait checks for a failure rule, once the client's timeout has passed.
const recheckInterval = 100 * time.Millisecond

// wait waits for the call, and stops it when ctx ends or the client's timeout passes. If ctx has a later deadline,
// the timeout applies only to takes with a failure rule. The client may learn that rule later, from the response to
// any call, so wait keeps checking.
func (call *storeCall) wait(ctx context.Context) {
	nextCheck := call.client.timeout - time.Since(call.start)
	for !call.Wait(ctx, nextCheck) {
		nextCheck = recheckInterval
		if ctx.Err() != nil {
			call.Stop(ctx.Err())
		} else if timeoutApplies(ctx, call.hasFailureRule()) {
			call.Stop(timeoutError(call.client.timeout))
		}
	}
}

func (call *storeCall) hasFailureRule() bool {
	for rest := call.Items; len(rest) > 0 && !call.Atomic; rest = rest[rest[0].Budget.Len():] {
		if call.client.hasFailureRule(&rest[0]) && call.client.allFailOpen(rest[:rest[0].Budget.Count]) {
			return true
		}
	}
	return false
}

// firstError returns the first error among the results, or nil.
func (call *storeCall) firstError() error {
	for i := range call.results {
		if err := call.results[i].Err; err != nil {
			return err
		}
	}
	return nil
}

// receive records an item's result. Senders call it concurrently, but for different items.
func (call *storeCall) receive(item *batcher.Item, set *wire.LimitSet, r *wire.Result) {
	if r.Status == wire.StatusError {
		call.results[item.Index].Err = cmp.Or(call.results[item.Index].Err, errorFromProblem(r.Problem()))
		// Forget a deleted policy, so that its failure rule no longer applies. Other budgets only share its error.
		name, _ := api.CutAnonymous(item.Policy)
		if r.Code == api.UnknownPolicy && (item.Budget.Count == 0 || strings.Contains(r.Detail, strconv.Quote(name))) {
			call.client.dir.Policies.Learn([]wire.LimitSet{{Policy: item.Policy}})
		}
		return
	}
	call.keepEncodable(item, set, r)
	call.client.memory.After(item.Policy, &item.Op, set, r)
	if set != nil {
		call.client.actions.learn(item, set)
		if item.Budget.Count != 0 && call.encodable == nil {
			call.receiveBudget(item, set, r)
			return
		}
	}
	d := &call.results[item.Index].Decision
	d.Policy, d.Key, d.Cost = item.Policy, item.Key, item.Cost
	d.inline, d.costs = item.Inline, item.Costs
	d.Commit, d.Duplicate = r.Commit, r.Duplicate
	if call.encodable == nil {
		d.Receipt = r.Receipt.Text()
	}
	call.keepSingle(r)
	if set == nil {
		return
	}
	d.Allowed = r.Allowed(set) && (r.Status != wire.StatusState || item.Kind == wire.Peek)
	d.Wait, d.Shadowed = wire.FromMicros(r.WaitUS), r.Shadowed
	if i := r.ShadowedBy(set); i >= 0 {
		d.ShadowedBy = set.Limits[i].Name
	}
	r.ClearRetriesIfExempt(set)
	d.State.fill(set, r, item.Kind)
}

// keepSingle records the parts of a result that only a single operation returns.
func (call *storeCall) keepSingle(r *wire.Result) {
	if len(call.results) == 1 {
		call.refunded = max(call.refunded, r.Refunded) // of all budgets
		if r.Hold != nil {
			call.hold = *r.Hold
		}
	}
}
