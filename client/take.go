package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Take charges cost tokens (1 to 2^53-1) to every limit of key, or to none. If there are too
// few tokens, the decision has Allowed false; that is not an error.
//
// If the policy's mode is leased or soft and there are no options except [MaxWait], most takes are decided
// from memory. If the store does not respond, the policy's on_unavailable decides; see
// [WithUnavailable]. [State.Source] says who decided.
func (c *Client) Take(ctx context.Context, policy, key string, cost int64, opts ...TakeOption) (d Decision, err error) {
	it := item{policy: policy, Op: api.Op{Kind: api.Take, Key: key, Cost: cost}}
	if len(opts) > 0 {
		it = applyOptions(it, opts)
		if !it.inline {
			policy = it.policy
		}
	}
	decided := false
	if c.memory.Len() > 0 && cost > 0 && it.isPlain() && ctx.Err() == nil {
		err, decided = c.memory.take(ctx, policy, key, cost, &d)
	}
	if !decided || err == nil && !d.Allowed && it.MaxWait > 0 { // only the store can reserve tokens
		d, _, err = c.do(ctx, it, nil)
	}
	if err != nil && c.memory.applyRule(ctx, policy, key, cost, err, &d) {
		return d, nil
	}
	return d, err
}

// Peek returns the state of a bucket without changing it. It includes every take that was
// decided before the call.
func (c *Client) Peek(ctx context.Context, policy, key string, opts ...TakeOption) (State, error) {
	d, _, err := c.do(ctx, item{policy: policy, Op: api.Op{Kind: api.Peek, Key: key}}, opts)
	return d.State, err
}

// Explain returns whether a take would be allowed now, and why. It changes nothing. The only useful option is
// [Anonymous].
func (c *Client) Explain(ctx context.Context, policy, key string, cost int64, opts ...TakeOption) (api.Explanation, error) {
	x := newExchange(http.MethodPost, "/v1/explain")
	name, anonymous := api.CutAnonymous(applyOptions(item{policy: policy}, opts).policy)
	x.body, x.readOnly = api.ExplainRequest{Policy: name, Key: key, Cost: &cost, Anonymous: anonymous}, true
	return requestJSON[api.Explanation](ctx, c, x)
}

// Refund returns the tokens of an allowed take. For any other decision it does nothing. A
// bucket never gets fuller than its burst.
//
// If the store decided the take, a second refund has no effect, even from another client, for as long as
// the store remembers the first (see [RequestID]). If the take was decided from memory, the caller must
// make sure to refund it only once.
func (c *Client) Refund(ctx context.Context, d Decision) error {
	if !d.Allowed || d.Shadowed || d.Source == api.SourceOff || c.memory.refund(&d) {
		return nil
	}
	// The commit identifies the decision.
	id := fmt.Sprintf("refund:%d/%d/%d", d.Commit.Shard, d.Commit.Index, d.Commit.Offset)
	if d.Source == api.SourceLease || d.Source == api.SourceSoft {
		id = "" // many takes share this commit
	}
	it := item{policy: d.Policy, Op: api.Op{Kind: api.Refund, Key: d.Key, Cost: d.Cost, Costs: d.costs, RequestID: id}}
	if d.inline != "" {
		it.policy, it.inline = d.inline, true
	}
	_, _, err := c.do(ctx, it, nil)
	return err
}

// RefundN returns cost tokens to key. Two calls refund twice, unless they share a [RequestID].
func (c *Client) RefundN(ctx context.Context, policy, key string, cost int64, opts ...TakeOption) (RefundResult, error) {
	it := item{policy: policy, Op: api.Op{Kind: api.Refund, Key: key, Cost: cost}}
	d, x, err := c.do(ctx, it, opts)
	return RefundResult{State: d.State, Refunded: x.refunded, Duplicate: d.Duplicate}, err
}

// Reset makes a bucket full again.
func (c *Client) Reset(ctx context.Context, policy, key string, opts ...TakeOption) error {
	_, _, err := c.do(ctx, item{policy: policy, Op: api.Op{Kind: api.Reset, Key: key}}, opts)
	return err
}

// do sends one item to the store and waits for the answer.
func (c *Client) do(ctx context.Context, it item, opts []TakeOption) (d Decision, x details, err error) {
	if len(opts) > 0 {
		it = applyOptions(it, opts)
	}
	if err := it.check(); err != nil {
		return d, x, err
	}
	if err := ctx.Err(); err != nil {
		return d, x, newError(ErrUnavailable, nil, err)
	}
	if c.closed.Load() {
		return d, x, errClientClosed
	}
	traceparent, end := c.trace(ctx, it.Kind.String(), it.policy)
	defer func() { end(err) }()
	r, err := c.dir.ready(ctx)
	if err != nil {
		return d, x, err
	}
	s := r.sender(&it)
	if err := s.admit(ctx, &it); err != nil {
		return d, x, err
	}
	cl := c.calls.new(ctx, 1)
	if it.Kind == api.Take && c.memory.hasRule(it.policy) {
		cl.deadline.Store(c.now() + int64(c.timeout))
	}
	it.call, cl.traceparent = cl, traceparent
	if err := s.push([]item{it}, it.inline, false); err != nil {
		return d, x, err
	}
	cl.wait(ctx)
	d, x, err = cl.out[0].Decision, cl.details, cl.out[0].Err
	c.calls.recycle(cl)
	return d, x, err
}

// applyOptions returns a copy of the item with options applied. A separate function keeps the item of a
// take without options off the heap.
func applyOptions(it item, opts []TakeOption) item {
	for _, o := range opts {
		o(&it)
	}
	return it
}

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
		return nil, problemError(api.NewProblem(api.InvalidRequest, "an atomic batch has at most %d requests", api.MaxBatch))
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
			for range part {
				results = append(results, BatchResult{Err: err})
			}
			continue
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
		size += len(r.Key) + len(r.RequestID) + 16 + 64*(len(r.Limits)+len(r.Costs))
		if i == api.MaxBatch || i > 0 && size > batchBytes {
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
	cl := c.calls.new(ctx, len(requests))
	if cfg.atomic {
		results, err := c.dispatch(ctx, cl, requests, cfg)
		if err == nil && errors.Is(results[0].Err, ErrCrossShard) { // it concerns the whole batch
			return nil, results[0].Err
		}
		return results, err
	}
	if c.memory.takeAll(requests, cl) {
		return cl.out, nil
	}
	bounded, cancel := c.withTimeout(ctx)
	defer cancel()
	results, err := c.dispatch(ctx, cl, requests, cfg)
	return c.memory.applyRules(bounded, requests, cl, results, err)
}

// dispatch sends the requests that have no answer in cl yet to the store.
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
	r, err := c.dir.ready(ctx)
	if err != nil {
		return nil, err
	}
	parts, err := c.splitByShard(r, cl, requests, cfg)
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 { // every request was invalid
		return cl.out, nil
	}
	for _, p := range parts {
		if err := p.sender.admit(ctx, &p.items[0]); err != nil {
			answerAll(p.items, err)
			continue
		}
		p.sender.pushOrFail(p.items, p.alone || cfg.atomic, cfg.atomic)
		freeItems(p.items)
	}
	cl.wait(ctx)
	return cl.out, nil
}

// splitByShard groups the open requests of a call. Invalid ones get their error as a result.
func (c *Client) splitByShard(r *routes, cl *call, requests []Request, cfg batchConfig) ([]part, error) {
	parts := make([]part, 0, 8)
	at := 0 // index of the last part used
	for i := range requests {
		if cl.places[i].answered {
			continue
		}
		it := requests[i].item()
		it.call, it.at, it.atomic = cl, i, cfg.atomic
		if !cfg.atomic && cl.deadline.Load() == 0 && c.memory.hasRule(it.policy) {
			cl.deadline.Store(c.now() + int64(c.timeout))
		}
		if err := it.check(); err != nil {
			if cfg.atomic {
				return nil, fmt.Errorf("request %d: %w", i, err)
			}
			cl.out[i].Err = err
			cl.places[i].answered = true
			cl.missing--
			continue
		}
		s := r.sender(&it)
		if cfg.atomic && len(parts) > 0 {
			s = parts[0].sender // the store says whether all keys are in the same shard
		}
		if len(parts) == 0 || parts[at].sender != s {
			at = slices.IndexFunc(parts, func(p part) bool { return p.sender == s })
			if at < 0 {
				at = len(parts)
				parts = append(parts, part{sender: s, items: newItems()})
			}
		}
		p := &parts[at]
		p.items = append(p.items, it)
		p.alone = p.alone || it.inline
	}
	if cfg.atomic {
		size := 0
		for i := range parts[0].items {
			size += parts[0].items[i].size()
		}
		if size > atomicBytes {
			return nil, problemError(api.NewProblem(api.PayloadTooLarge, "the atomic batch is too large: %d bytes, of at most %d", size, atomicBytes))
		}
	}
	return parts, nil
}

// policy returns the name for an item's policy.
func (r *Request) policy() string {
	if r.Anonymous {
		return api.Anonymous(r.Policy)
	}
	return r.Policy
}

// item returns the operation for a request.
func (r *Request) item() item {
	it := item{policy: r.policy(), Op: api.Op{Kind: r.kind, Key: r.Key, Cost: r.Cost, RequestID: r.RequestID, MaxWait: wholeMillis(r.MaxWait), Overdraw: r.Overdraw}}
	it.Costs = api.NewCosts(r.Costs)
	if it.Cost == 0 {
		it.Cost = 1
	}
	if r.Limits != nil {
		it.setInline(r.Limits)
	}
	return it
}

// part is the part of a batch that goes to one shard.
type part struct {
	sender *sender
	items  []item
	alone  bool // don't batch with other callers' items
}
