package client

import (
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
// If a batch exceeds 10,000 requests or about 200 kB, the client splits it and sends the parts one after the
// other. An [Atomic] batch is never split; it fails if it exceeds 10,000 requests or 2 MiB.
func (c *Client) TakeBatch(ctx context.Context, requests []Request, opts ...BatchOption) ([]BatchResult, error) {
	var cfg batchConfig
	for _, o := range opts {
		o(&cfg)
	}
	if cfg.atomic && len(requests) > api.MaxBatch {
		return nil, invalidRequest("an atomic batch can have at most %d requests", api.MaxBatch)
	}
	if cfg.atomic || countFitting(requests) == len(requests) {
		return c.takeBatch(ctx, requests, cfg)
	}
	// All parts share one timeout.
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	results := make([]BatchResult, 0, len(requests))
	for len(requests) > 0 {
		part := requests[:countFitting(requests)]
		requests = requests[len(part):]
		rs, err := c.takeBatch(ctx, part, cfg)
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

// countFitting returns how many of the requests fit in one batch.
func countFitting(requests []Request) int {
	size := 0
	for i := range requests {
		r := &requests[i]
		size += len(r.Key) + len(r.RequestID) + opBytes + limitBytes*(len(r.Limits)+len(r.Costs))
		if i == api.MaxBatch || i > 0 && size > maxBatchBytes {
			return i
		}
	}
	return len(requests)
}

// takeBatch is like TakeBatch, for requests that fit in one batch.
func (c *Client) takeBatch(ctx context.Context, requests []Request, cfg batchConfig) ([]BatchResult, error) {
	if len(requests) == 0 {
		return nil, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, newError(ErrUnavailable, nil, err)
	}
	if c.closed.Load() {
		return nil, errClientClosed
	}
	cl := c.newCall(ctx, len(requests))
	if cfg.atomic {
		results, err := c.dispatch(ctx, cl, requests, cfg)
		if err == nil && errors.Is(results[0].Err, ErrCrossShard) { // it concerns the whole batch
			return nil, results[0].Err
		}
		return results, err
	}
	if c.memory.takeAll(requests, cl) {
		return cl.results, nil
	}
	bounded, cancel := c.withTimeout(ctx)
	defer cancel()
	results, err := c.dispatch(ctx, cl, requests, cfg)
	return c.memory.applyRules(bounded, requests, cl, results, err)
}

// dispatch sends cl's unanswered requests to the store.
func (c *Client) dispatch(ctx context.Context, cl *call, requests []Request, cfg batchConfig) (results []BatchResult, err error) {
	traceparent, end := c.trace(ctx, "batch", requests[0].Policy)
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
	parts, err := c.splitByShard(r, cl, requests, cfg)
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

// splitByShard groups the unanswered requests of a call by shard. Invalid ones get their error as a result.
func (c *Client) splitByShard(r *routes, cl *call, requests []Request, cfg batchConfig) ([]shardPart, error) {
	parts := make([]shardPart, 0, 8)
	at := 0 // index of the last part used
	for i := range requests {
		if cl.states[i].answered {
			continue
		}
		it := requests[i].item()
		it.call, it.index, it.atomic = cl, i, cfg.atomic
		if !cfg.atomic && cl.timeout == 0 && c.memory.hasRule(it.policy) {
			cl.timeout = c.timeout
		}
		if err := it.check(); err != nil {
			if cfg.atomic {
				return nil, fmt.Errorf("request %d: %w", i, err)
			}
			cl.answerEarly(i, err)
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
			return nil, problemError(api.NewProblem(api.PayloadTooLarge,
				"the atomic batch is too large: %d bytes; the limit is %d", size, maxAtomicBytes))
		}
	}
	return parts, nil
}

// shardPart is the part of a batch that goes to one shard.
type shardPart struct {
	sender *sender
	items  []item
}
