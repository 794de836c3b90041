package loadgen

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/client"
)

// phase is the warm-up or the measurement.
type phase struct {
	Config
	store    Store
	keys     keySet
	pick     distribution
	length   time.Duration
	recorder *recorder

	start time.Time
	next  atomic.Int64 // open loop: index of the next call
	sent  atomic.Int64 // open loop: calls made so far
}

// run runs all callers and returns the time until the last answer, or the first permanent error. Phases with
// different ids pick different sequences of keys.
func (p *phase) run(ctx context.Context, id uint64) (time.Duration, error) {
	p.start = time.Now()
	callers, callersCtx := errgroup.WithContext(ctx)
	for i := range p.Concurrency {
		callers.Go(func() error {
			random := rand.New(rand.NewPCG(p.Seed, id<<32|uint64(i)))
			c := &caller{phase: p, random: random, results: p.recorder.stripeOf(i)}
			if p.Batch > 1 {
				c.requests = make([]client.Request, p.Batch)
				for j := range c.requests {
					c.requests[j] = client.Request{Policy: p.Policy, Cost: p.Cost}
				}
			}
			return c.run(callersCtx)
		})
	}
	err := callers.Wait()
	elapsed := time.Since(p.start)
	if ctx.Err() == nil {
		elapsed = max(elapsed, p.length) // an open loop may finish its last call early
	}
	return elapsed, err
}

// interval returns the time between two calls of an open loop, in nanoseconds.
func (p *phase) interval() float64 { return 1e9 * float64(p.Batch) / float64(p.Rate) }

// unsent returns how many scheduled takes an open loop never sent.
func (p *phase) unsent() int64 {
	if p.Rate == 0 {
		return 0
	}
	due := int64(float64(p.length-1)/p.interval()) + 1
	return max(due-p.sent.Load(), 0) * int64(p.Batch)
}

// caller makes one call at a time.
type caller struct {
	*phase
	random   *rand.Rand
	results  *stripe
	requests []client.Request // reused for each batch; nil if Batch is 1
}

// run makes calls until the phase or ctx ends. It always waits for the last answer, because its outcome would be
// unknown otherwise.
func (c *caller) run(ctx context.Context) error {
	callCtx := context.WithoutCancel(ctx)
	wake := time.NewTimer(0)
	defer wake.Stop()
	for first := true; ; first = false {
		intended, ok := c.waitUntilDue(ctx, wake, first)
		if !ok {
			return nil
		}
		if err := c.call(callCtx, intended); err != nil {
			return err
		}
	}
}

// waitUntilDue waits until the next call is due, and returns its scheduled time. ok is false at the end of the phase.
// The calls that were due at the start are always made, because a busy machine may run no caller during a short phase.
func (c *caller) waitUntilDue(ctx context.Context, wake *time.Timer, first bool) (intended time.Time, ok bool) {
	if c.Rate == 0 {
		now := time.Now()
		return now, (first || now.Sub(c.start) < c.length) && ctx.Err() == nil
	}
	at := time.Duration(float64(c.next.Add(1)-1) * c.interval())
	if at >= c.length {
		return time.Time{}, false
	}
	intended = c.start.Add(at)
	if wait := time.Until(intended); wait > 0 {
		wake.Reset(wait)
		select {
		case <-wake.C:
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil || at > 0 && time.Since(c.start) >= c.length {
		return time.Time{}, false
	}
	c.sent.Add(1)
	return intended, true
}

// call makes one call and records its result. It returns only permanent errors.
func (c *caller) call(ctx context.Context, intended time.Time) (err error) {
	var n tally
	if c.requests == nil {
		d, takeErr := c.store.Take(ctx, c.Policy, c.keys.at(c.pick(c.random)), c.Cost)
		err = n.count(d.Allowed, takeErr)
	} else {
		err = c.takeBatch(ctx, &n)
	}
	c.results.add(&n, time.Since(intended))
	return err
}

// takeBatch sends a batch and counts its outcomes in n. It returns the first permanent error.
func (c *caller) takeBatch(ctx context.Context, n *tally) (permanent error) {
	for i := range c.requests {
		c.requests[i].Key = c.keys.at(c.pick(c.random))
	}
	results, err := c.store.TakeBatch(ctx, c.requests)
	if err != nil { // all takes failed
		for range c.requests {
			permanent = n.count(false, err)
		}
	}
	for i := range results {
		if err := n.count(results[i].Allowed, results[i].Err); permanent == nil {
			permanent = err
		}
	}
	return permanent
}
