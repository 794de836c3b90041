package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// TakeBatch decides many takes and returns their results in order. Requests for the same shard
// are decided in order; different shards work in parallel.
//
// Each result has its own error. If TakeBatch itself returns an error, no request was applied.
//
// The client sends more than 10,000 requests, or more than about 200 kB, as several batches, one
// after the other. It never splits an [Atomic] batch, so more than 10,000 requests or 2 MiB are
// an error.
func (c *Client) TakeBatch(ctx context.Context, requests []Request, opts ...BatchOption) ([]BatchResult, error) {
	var cfg batchConfig
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.atomic && len(requests) > api.MaxBatch {
		return nil, invalidRequest("an atomic batch has at most %d requests", api.MaxBatch)
	}
	items := slices.Grow(newItems(), len(requests))
	for i := range requests {
		items = append(items, requests[i].item())
	}
	defer freeItems(items)
	return c.doItems(ctx, items, cfg)
}

// doItems decides any number of items, in as many batches as they need.
func (c *Client) doItems(ctx context.Context, items []item, cfg batchConfig) ([]BatchResult, error) {
	if cfg.atomic || countFitting(items) == len(items) {
		return c.doBatch(ctx, items, cfg)
	}
	// All parts share one timeout.
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	results := make([]BatchResult, 0, len(items))
	for len(items) > 0 {
		part := items[:countFitting(items)]
		items = items[len(part):]
		rs, err := c.doBatch(ctx, part, cfg)
		if err != nil && len(results) == 0 {
			return nil, err
		}
		if err != nil {
			rs = slices.Repeat([]BatchResult{{Err: err}}, len(part))
		}
		results = append(results, rs...)
	}
	return results, nil
}

// countFitting returns how many of the items fit in one batch.
func countFitting(items []item) int {
	size := 0
	for i := range items {
		size += items[i].size()
		if i == api.MaxBatch || i > 0 && size > maxBatchBytes {
			return i
		}
	}
	return len(items)
}

// doBatch is like doItems, for items that fit in one batch.
func (c *Client) doBatch(ctx context.Context, items []item, cfg batchConfig) ([]BatchResult, error) {
	if len(items) == 0 {
		return nil, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, newError(ErrUnavailable, nil, err)
	}
	if c.closed.Load() {
		return nil, errClientClosed
	}
	cl := c.calls.new(ctx, len(items))
	if cfg.atomic {
		results, err := c.dispatch(ctx, cl, items, cfg)
		if err == nil && errors.Is(results[0].Err, ErrCrossShard) { // it concerns the whole batch
			return nil, results[0].Err
		}
		return results, err
	}
	if c.memory.takeAll(items, cl) {
		return cl.results, nil
	}
	bounded, cancel := c.withTimeout(ctx)
	defer cancel()
	results, err := c.dispatch(ctx, cl, items, cfg)
	return c.memory.applyRules(bounded, items, cl, results, err)
}

// dispatch sends the items that have no answer in cl yet to the store.
func (c *Client) dispatch(ctx context.Context, cl *call, items []item, cfg batchConfig) (results []BatchResult, err error) {
	traceparent, end := c.trace(ctx, "batch", items[0].policy)
	defer func() {
		failed := err
		for i := 0; i < len(results) && failed == nil && traceparent != ""; i++ {
			failed = results[i].Err
		}
		end(failed)
	}()
	cl.traceparent = traceparent
	r, err := c.dir.awaitRoutes(ctx, !cfg.atomic && c.defaultRule == Open)
	if err != nil {
		return nil, err
	}
	parts, err := c.splitByShard(r, cl, items, cfg)
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 { // every request was invalid
		return cl.results, nil
	}
	for _, p := range parts {
		if err := p.sender.admit(ctx, &p.items[0]); err != nil {
			failAll(p.items, err)
			continue
		}
		p.sender.pushOrFail(p.items)
		freeItems(p.items)
	}
	cl.wait(ctx)
	return cl.results, nil
}

// splitByShard groups the unanswered items of a call by shard. Invalid ones get their error as a result.
func (c *Client) splitByShard(r *routes, cl *call, items []item, cfg batchConfig) ([]shardPart, error) {
	parts := make([]shardPart, 0, 8)
	at := 0 // index of the last part used
	for i := range items {
		if cl.states[i].answered {
			continue
		}
		it := items[i]
		it.call, it.index, it.atomic = cl, i, cfg.atomic
		if !cfg.atomic && cl.deadline.Load() == 0 && c.memory.hasRule(it.policy) {
			cl.deadline.Store(c.now() + int64(c.timeout))
		}
		if err := it.check(); err != nil {
			if cfg.atomic {
				return nil, fmt.Errorf("request %d: %w", i, err)
			}
			cl.results[i].Err = err
			cl.states[i].answered = true
			cl.missing--
			continue
		}
		s := r.sender(&it)
		if cfg.atomic && len(parts) > 0 {
			s = parts[0].sender // the store says whether all keys are in the same shard
		}
		if len(parts) == 0 || parts[at].sender != s {
			at = slices.IndexFunc(parts, func(p shardPart) bool { return p.sender == s })
			if at < 0 {
				at = len(parts)
				parts = append(parts, shardPart{sender: s, items: newItems()})
			}
		}
		parts[at].items = append(parts[at].items, it)
	}
	if cfg.atomic {
		if size := totalSize(parts[0].items); size > maxAtomicBytes {
			return nil, problemError(api.NewProblem(api.PayloadTooLarge, "the atomic batch is too large: %d bytes, of at most %d", size, maxAtomicBytes))
		}
	}
	return parts, nil
}

// item returns the operation for a request.
func (r *Request) item() item {
	it := item{policy: r.Policy, Op: api.Op{
		Kind: api.Take, Key: r.Key, Cost: cmp.Or(r.Cost, 1), Costs: api.NewCosts(r.Costs),
		RequestID: r.RequestID, MaxWait: wholeMillis(r.MaxWait), Overdraw: r.Overdraw,
	}}
	if r.Anonymous {
		it.policy = api.Anonymous(r.Policy)
	}
	if r.Limits != nil {
		it.setInline(r.Limits)
	}
	return it
}

// shardPart is the part of a batch that goes to one shard.
type shardPart struct {
	sender *sender
	items  []item
}
