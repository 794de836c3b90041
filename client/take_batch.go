package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// Request is one take of a batch.
type Request struct {
	Policy    string           // empty with Limits
	Key       string           // who is charged, such as "user:42"
	Cost      int64            // 0 means 1
	RequestID string           // see [RequestID]; usually empty
	MaxWait   time.Duration    // see [MaxWait]
	Limits    []api.Limit      // inline limits instead of Policy; see [Inline]
	Anonymous bool             // see [Anonymous]
	Overdraw  bool             // see [Overdraw]
	Costs     map[string]int64 // see [Costs]
	Also      []Budget         // see [Also]
	Priority  bool             // see [Priority]
}

func (r *Request) item() batcher.Item {
	item := batcher.Item{Policy: r.Policy, Op: wire.Op{
		Kind: wire.Take, Key: r.Key, Cost: cmp.Or(r.Cost, 1), Costs: wire.NewCosts(r.Costs),
		RequestID: r.RequestID, MaxWaitMS: wholeMillis(r.MaxWait), Overdraw: r.Overdraw, WantsReceipt: true,
		Priority: r.Priority,
	}}
	if r.Anonymous {
		item.Policy = api.Anonymous(r.Policy)
	}
	if r.Limits != nil {
		item.Inline = encodeLimits(r.Limits)
	}
	return item
}

// TakeBatch decides many takes and returns their results in order. Requests for the same shard
// are decided in order, except that takes from memory come first. Different shards work in parallel.
//
// Each result has its own error. If TakeBatch itself returns an error, no request was applied.
//
// If a batch exceeds 10,000 requests or about 200 kB, the client splits it and sends the parts one after the
// other, each with its own timeout. An [Atomic] batch is never split; it fails if it exceeds 10,000 requests or 2 MiB.
// Each budget in [Request.Also] counts as a request.
func (c *Client) TakeBatch(ctx context.Context, requests []Request, opts ...BatchOption) ([]BatchResult, error) {
	var cfg batchConfig
	for _, o := range opts {
		o(&cfg)
	}
	n := 0
	for i := range requests {
		n += itemCount(requests[i].Also)
	}
	call := c.newCall(n)
	defer c.freeCall(call)
	rest := call.Items
	for i := range requests {
		r := &requests[i]
		if rest[0] = r.item(); len(r.Also) > 0 {
			addBudgets(rest, r.Also)
		}
		rest = rest[itemCount(r.Also):]
	}
	if cfg.atomic && len(requests) > 0 {
		return c.takeAtomically(ctx, call)
	}
	return c.decideEach(ctx, call)
}

// decideEach decides the requests of a call independently of each other.
func (c *Client) decideEach(ctx context.Context, call *storeCall) ([]BatchResult, error) {
	if len(call.Items) == 0 {
		return nil, nil
	}
	if err := c.checkOpen(ctx); err != nil {
		return nil, err
	}
	call.makeResults()
	start, results := time.Now(), call.results
	call.start = start
	items := call.decideWithoutSending(ctx)
	for rest := items; len(rest) > 0; call.start = time.Now() { // see timeout.go
		n := itemsThatFit(rest)
		call.Items, rest = rest[:n], rest[n:]
		call.run(ctx, cmp.Or(call.operation, "batch"))
	}
	for i := 0; i < len(items); i += items[i].Budget.Len() {
		if err := results[items[i].Index].Err; err != nil && items[i].Budget.Count != 0 {
			call.decideBudgetsInOutage(ctx, start, items[i:i+items[i].Budget.Len()], err)
		} else if err != nil {
			call.decideInOutage(ctx, start, &items[i], err)
		}
	}
	isDecided := func(r BatchResult) bool { return r.Err == nil }
	if len(items) > 0 && !c.dir.Connected() && !slices.ContainsFunc(results, isDecided) {
		return nil, results[items[0].Index].Err
	}
	return results, nil
}

// decideWithoutSending answers the items that are invalid or can be decided from memory, and returns the others. It
// requests all leases before it waits for any.
//
// Like a node, it uses memory only if all items are of one kind. Otherwise, a take could overtake a peek or a refund.
func (call *storeCall) decideWithoutSending(ctx context.Context) []batcher.Item {
	c, items := call.client, call.Items
	oneKind := !slices.ContainsFunc(items, func(item batcher.Item) bool { return item.Kind != items[0].Kind })
	pending := map[int]membucket.Decision{} // by index in rest
	var invalid error                       // of the current request
	rest := items[:0]
	for i := range items {
		item, r := &items[i], &call.results[items[i].Index]
		var mem membucket.Decision
		if oneKind && mayUseMemory(item) {
			mem = c.memory.Before(item.Policy, &item.Op, nil)
		}
		if mem.Decided() {
			call.setFromMemory(item, &mem, nil)
			continue
		}
		if item.Budget.Count == 0 {
			invalid = checkItem(item)
		} else if item.Budget.Index == 0 {
			invalid = checkRequest(items[i : i+item.Budget.Len()])
		}
		if r.Err = invalid; invalid == nil {
			rest = append(rest, *item)
			if mem.Verdict == membucket.Pending {
				pending[len(rest)-1] = mem
			}
		}
	}
	if len(pending) == 0 {
		return rest
	}
	items, rest = rest, rest[:0]
	for i := range items {
		item := &items[i]
		switch mem, err := c.awaitMemory(ctx, call.start, item, pending[i]); {
		case mem.Decided():
			call.setFromMemory(item, &mem, nil)
		case err != nil && item.Budget.Count == 0: // a budget stays with its request
			call.decideInOutage(ctx, call.start, item, err)
		default:
			rest = append(rest, *item)
		}
	}
	return rest
}

// setFromMemory records an item's decision from memory. policy is as in [Decision.setFromMemory].
func (call *storeCall) setFromMemory(item *batcher.Item, mem *membucket.Decision, policy *wire.LimitSet) {
	if call.encodable == nil {
		call.results[item.Index].setFromMemory(item, mem, policy)
		return
	}
	e := &call.encodable[item.Index]
	e.set = wire.AppendLimitSet(e.set[:0], mem.Describe(&e.Result, item.Kind, policy))
	e.Receipt = mem.Receipt(&item.Op)
}

// decideInOutage applies the failure rule of an item that has failed with err.
func (call *storeCall) decideInOutage(ctx context.Context, start time.Time, item *batcher.Item, err error) {
	if call.encodable != nil {
		if policy := call.client.unenforced(item, err); policy != nil {
			call.results[item.Index] = BatchResult{}
			call.setFromMemory(item, new(call.client.memory.AllowUncharged(item.Policy, policy)), policy)
			return
		}
		if call.repeatDenial(item, err) {
			return
		}
	}
	mem, policy, err := call.client.decideInOutage(ctx, start, item, err)
	if call.results[item.Index] = (BatchResult{Err: err}); err == nil {
		call.setFromMemory(item, &mem, policy)
	}
}

// itemsThatFit returns how many of the items fit in one batch.
func itemsThatFit(items []batcher.Item) int {
	size := 0
	for i := range items {
		size += items[i].Size()
		if first := i - int(items[i].Budget.Index); i == api.MaxBatch || first > 0 && size > batcher.MaxBatchBytes {
			return first
		}
	}
	return len(items)
}

// maxAtomicBytes limits the size of an atomic batch. Even with its policies, it stays below api.MaxBody.
const maxAtomicBytes = 2 << 20

// takeAtomically is TakeBatch with [Atomic].
func (c *Client) takeAtomically(ctx context.Context, call *storeCall) ([]BatchResult, error) {
	items := call.Items
	if err := c.checkOpen(ctx); err != nil {
		return nil, err
	}
	if len(items) > api.MaxBatch {
		return nil, invalidRequest("an atomic batch can have at most %d requests", api.MaxBatch)
	}
	call.makeResults()
	size := 0
	for i := range items {
		if err := checkItem(&items[i]); err != nil {
			return nil, fmt.Errorf("request %d: %w", items[i].Index, err)
		}
		size += items[i].Size()
	}
	if size > maxAtomicBytes {
		return nil, errorFromProblem(api.NewProblem(api.PayloadTooLarge,
			"the atomic batch is too large: %d bytes; the limit is %d", size, maxAtomicBytes))
	}
	results := call.results
	call.start, call.Atomic = time.Now(), true
	call.run(ctx, "batch")
	if err := results[0].Err; !c.dir.Connected() || errors.Is(err, ErrCrossShard) { // it concerns the whole batch
		return nil, err
	}
	return results, nil
}
