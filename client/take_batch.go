package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/sender"
	"github.com/rlstore/rlstore/internal/adapter"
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

	kind wire.Kind // a take, unless it comes from Decide
}

// item returns the operation for a request.
func (r *Request) item() draftItem {
	it := newItem(r.Policy, wire.Op{
		Kind: r.kind, Key: r.Key, Cost: cmp.Or(r.Cost, 1), Costs: wire.NewCosts(r.Costs),
		RequestID: r.RequestID, MaxWaitMS: wholeMillis(r.MaxWait), Overdraw: r.Overdraw,
	})
	if r.Anonymous {
		it.Policy = api.Anonymous(r.Policy)
	}
	if r.Limits != nil {
		it.setInline(r.Limits)
	}
	return it
}

const (
	// maxAtomicBytes limits the size of an atomic batch. Even with its policies, it stays below api.MaxBody.
	maxAtomicBytes = 2 << 20
	// limitBytes is the estimated size of an inline limit, or of the cost of one limit.
	limitBytes = 64
)

// TakeBatch decides many takes and returns their results in order. Requests for the same shard
// are decided in order, except that takes from memory come first. Different shards work in parallel.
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
	switch err := c.checkOpen(ctx); {
	case len(requests) == 0:
		return nil, nil
	case err != nil:
		return nil, err
	case cfg.atomic:
		return c.takeAtomically(ctx, requests)
	case countFitting(requests) == len(requests):
		return c.takeEach(ctx, requests)
	}
	// All parts share one timeout.
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	results := make([]BatchResult, 0, len(requests))
	for len(requests) > 0 {
		part := requests[:countFitting(requests)]
		requests = requests[len(part):]
		rs, err := c.takeEach(ctx, part)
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
		size += len(r.Key) + len(r.RequestID) + sender.OpBytes + limitBytes*(len(r.Limits)+len(r.Costs))
		if i == api.MaxBatch || i > 0 && size > sender.MaxBatchBytes {
			return i
		}
	}
	return len(requests)
}

// takeEach is like TakeBatch, for requests that fit in one batch and are not atomic.
func (c *Client) takeEach(ctx context.Context, requests []Request) ([]BatchResult, error) {
	results := make([]BatchResult, len(requests))
	cl := c.callForStore(requests, results)
	if cl == nil {
		return results, nil
	}
	defer cl.free()
	started := cl.run(ctx, "batch")
	if cl.firstError() == nil {
		return results, nil
	}
	ctx, cancel := context.WithDeadline(ctx, cl.start.Add(c.timeout))
	defer cancel()
	for _, it := range cl.items {
		if r := &results[it.Index]; r.Err != nil {
			r.Decision, r.Err = c.decideWithoutStore(ctx, it, r.Err)
		}
	}
	if !started && !slices.ContainsFunc(results, func(r BatchResult) bool { return r.Err == nil }) {
		return nil, results[cl.items[0].Index].Err
	}
	return results, nil
}

// callForStore answers the requests that are invalid or can be decided from memory. It returns a call with
// the others, or nil if there are none.
func (c *Client) callForStore(requests []Request, results []BatchResult) (cl *storeCall) {
	for i := range requests {
		it := requests[i].item()
		if it.isPlainTake() && it.MaxWaitMS == 0 {
			if local := c.memory.TakeIfKnown(it.Policy, it.Key, it.Cost); results[i].setFromMemory(&it.Item, &local) {
				continue
			}
		}
		if results[i].Err = it.check(); results[i].Err != nil {
			continue
		}
		if cl == nil {
			cl = c.newCall(len(requests)-i, results)
		}
		cl.add(&it.Item, i)
	}
	return cl
}

// takeAtomically is TakeBatch with [Atomic].
func (c *Client) takeAtomically(ctx context.Context, requests []Request) ([]BatchResult, error) {
	if len(requests) > api.MaxBatch {
		return nil, invalidRequest("an atomic batch can have at most %d requests", api.MaxBatch)
	}
	cl := c.newCall(len(requests), make([]BatchResult, len(requests)))
	defer cl.free()
	cl.atomic = true
	for i := range requests {
		it := requests[i].item()
		if err := it.check(); err != nil {
			return nil, fmt.Errorf("request %d: %w", i, err)
		}
		cl.add(&it.Item, i)
	}
	if size := sender.Size(cl.items); size > maxAtomicBytes {
		return nil, problemError(api.NewProblem(api.PayloadTooLarge,
			"the atomic batch is too large: %d bytes; the limit is %d", size, maxAtomicBytes))
	}
	started := cl.run(ctx, "batch")
	if err := cl.results[0].Err; !started || errors.Is(err, ErrCrossShard) { // it concerns the whole batch
		return nil, err
	}
	return cl.results, nil
}

// Decide implements [adapter.Store], for adapters such as rlstore ratelimit. Applications use [Client.TakeBatch].
func (c *Client) Decide(ctx context.Context, calls []adapter.Call) []adapter.Answer {
	requests := make([]Request, len(calls))
	for i, call := range calls {
		requests[i] = Request{
			kind: call.Kind, Policy: call.Policy, Key: call.Key, Cost: call.Cost, RequestID: call.RequestID,
			MaxWait: time.Duration(call.MaxWaitMS) * time.Millisecond, Overdraw: call.Overdraw,
		}
		if call.Costs != "" {
			requests[i].Costs = maps.Collect(call.Costs.All())
		}
	}
	results, err := c.TakeBatch(ctx, requests)
	answers := slices.Repeat([]adapter.Answer{{Err: err}}, len(calls))
	for i, r := range results {
		answers[i] = adapter.Answer{
			Allowed: r.Allowed, Shadowed: r.Shadowed, Limit: r.Limit, Remaining: r.Remaining,
			RetryAfter: r.RetryAfter, ResetAfter: r.ResetAfter, Window: r.Window, Wait: r.Wait, Err: r.Err,
		}
	}
	return answers
}
