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
	switch err := c.checkOpen(ctx); {
	case len(requests) == 0:
		return nil, nil
	case err != nil:
		return nil, err
	case cfg.atomic:
		return c.takeAtomically(ctx, requests)
	case countFitting(requests) == len(requests):
		return c.takeBatch(ctx, requests)
	}
	// All parts share one timeout.
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	results := make([]BatchResult, 0, len(requests))
	for len(requests) > 0 {
		part := requests[:countFitting(requests)]
		requests = requests[len(part):]
		rs, err := c.takeBatch(ctx, part)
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
func (c *Client) takeBatch(ctx context.Context, requests []Request) ([]BatchResult, error) {
	cl := c.newCall(len(requests), c.timeoutFor(ctx))
	items := c.itemsForStore(cl, requests)
	defer freeItems(items)
	if len(items) == 0 {
		return cl.results, nil
	}
	started := c.send(ctx, "batch", items)
	if cl.firstError() == nil {
		return cl.results, nil
	}
	ctx, cancel := context.WithDeadline(ctx, cl.start.Add(c.timeout))
	defer cancel()
	for i := range items {
		if r := &cl.results[items[i].index]; r.Err != nil {
			r.Decision, r.Err = c.decideWithoutStore(ctx, &items[i], r.Err)
		}
	}
	if !started && !slices.ContainsFunc(cl.results, func(r BatchResult) bool { return r.Err == nil }) {
		return nil, cl.results[items[0].index].Err
	}
	return cl.results, nil
}

// itemsForStore answers the requests that are invalid or can be decided from memory, and returns the others.
func (c *Client) itemsForStore(cl *call, requests []Request) []item {
	items := newItems()
	for i := range requests {
		it := requests[i].item(cl, i)
		if it.isPlainTake() && it.MaxWaitMS == 0 {
			if local := c.memory.Take(it.policy, it.Key, it.Cost); cl.results[i].setFromMemory(&it, &local) {
				cl.answerEarly(i, nil)
				continue
			}
		}
		if err := it.check(); err != nil {
			cl.answerEarly(i, err)
			continue
		}
		items = append(items, it)
	}
	return items
}

// takeAtomically is TakeBatch with [Atomic].
func (c *Client) takeAtomically(ctx context.Context, requests []Request) ([]BatchResult, error) {
	if len(requests) > api.MaxBatch {
		return nil, invalidRequest("an atomic batch can have at most %d requests", api.MaxBatch)
	}
	cl := c.newCall(len(requests), c.timeoutFor(ctx))
	items := make([]item, len(requests))
	for i := range requests {
		items[i] = requests[i].item(cl, i)
		items[i].atomic = true
		if err := items[i].check(); err != nil {
			return nil, fmt.Errorf("request %d: %w", i, err)
		}
	}
	if size := totalSize(items); size > maxAtomicBytes {
		return nil, problemError(api.NewProblem(api.PayloadTooLarge,
			"the atomic batch is too large: %d bytes; the limit is %d", size, maxAtomicBytes))
	}
	started := c.send(ctx, "batch", items)
	if err := cl.results[0].Err; !started || errors.Is(err, ErrCrossShard) { // it concerns the whole batch
		return nil, err
	}
	return cl.results, nil
}
