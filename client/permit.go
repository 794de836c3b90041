package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/line"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// Permit allows one piece of work under a concurrency limit. It expires unless it is renewed. It is
// safe for concurrent use.
type Permit struct {
	Decision        // if Allowed is false, all permits are in use
	ID       string // "pmt_01f3…"; "" if denied

	c    *Client
	id   wire.HoldID
	ttl  time.Duration
	line line.Name

	renewing chan struct{} // capacity 1; renewals run one at a time, so that validUntil follows the last one applied

	mu         sync.Mutex
	validUntil time.Time            // the permit is valid at least until then, by the local clock
	released   bool                 // Release has succeeded
	wakeups    []context.CancelFunc // tell renewLoop that validUntil has changed
}

// Acquire obtains a permit from each concurrency limit of the policy, and charges one token to its other limits. Call
// it before starting work whose concurrency is limited, and call [Permit.Release] when the work is done. If all permits
// are in use, Allowed is false; that is not an error. The options are [Costs], [TTL], [RequestID], [Also], [Priority],
// [Anonymous] and [Inline].
//
// With [MaxWait], Acquire blocks until a permit is free, and returns a denial if the wait runs out. This client's calls
// for one key are queued in order, and only the first one polls the cluster. MaxWait can't be combined with
// [RequestID].
//
// If ctx ends or the client's timeout passes before the response arrives, the client releases any permit that is
// granted late, unless the call has a [RequestID].
//
// With the [RequestID] of an earlier call, Acquire renews that call's permit, or fails with [ErrAlreadySettled] if the
// permit has ended.
func (c *Client) Acquire(ctx context.Context, policy, key string, opts ...TakeOption) (*Permit, error) {
	op := wire.Op{Kind: wire.Acquire, Key: key, Cost: 1, Hold: newHold(wire.Acquire, key), WantsReceipt: true}
	item := newItem(policy, op, opts)
	var p *Permit
	d, err := c.awaitHold(ctx, item, func(item batcher.Item) (_ Decision, err error) {
		if p, err = c.acquire(ctx, item); err != nil {
			return Decision{}, err
		}
		return p.Decision, nil
	})
	switch {
	case err != nil:
		return nil, err
	case !d.Allowed:
		return &Permit{Decision: d, c: c}, nil
	}
	return p, nil
}

// acquire asks for a permit once.
func (c *Client) acquire(ctx context.Context, item batcher.Item) (*Permit, error) {
	began, ttl := time.Now(), time.Duration(item.Hold.TTLMS)*time.Millisecond
	res, err := c.submit(ctx, &item)
	if err != nil {
		return nil, err
	}
	p := &Permit{Decision: res.Decision, c: c, id: res.hold.ID, ttl: ttl, line: lineOf(&item)}
	p.validUntil, p.renewing = began.Add(p.ttl), make(chan struct{}, 1)
	if p.Allowed {
		p.ID = p.id.Permit()
	}
	if p.Allowed && p.Duplicate { // the earlier call's permit may be about to expire, so extend it
		if err := p.Renew(ctx, p.ttl); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Renew extends the permit to ttl from now. If it has expired or was released, Renew fails with
// [ErrAlreadySettled], or with [ErrNotFound] once the cluster has discarded its record.
func (p *Permit) Renew(ctx context.Context, ttl time.Duration) error {
	if !p.Allowed {
		return deniedPermitError()
	}
	op := wire.Op{Kind: wire.RenewPermit, Hold: &wire.HoldArgs{ID: p.id, TTLMS: api.Millis(ttl)}}
	if err := op.Check(); err != nil {
		return toClientError(err)
	}
	waiting, cancel := p.c.withTimeout(ctx)
	defer cancel()
	select {
	case p.renewing <- struct{}{}:
		defer func() { <-p.renewing }()
	case <-waiting.Done():
		return newError(ErrUnavailable, nil, p.c.nameTimeout(ctx, p.c.stopErr(waiting)))
	}
	until := time.Now().Add(ttl)
	p.mu.Lock()
	// Count on a shorter TTL now, because the cluster may apply it even if the call fails.
	if until.Before(p.validUntil) {
		p.setValidUntil(until)
	}
	p.mu.Unlock()
	_, err := p.c.submitOp(ctx, "", op)
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.setValidUntil(until)
	}
	return err
}

// setValidUntil sets validUntil and wakes renewLoop. p.mu is held.
func (p *Permit) setValidUntil(t time.Time) {
	p.validUntil = t
	for _, wake := range p.wakeups {
		wake()
	}
	p.wakeups = nil
}

// Release returns the permit, so that others can acquire it, and ends [Permit.KeepAlive]. It is safe to repeat, even
// after the permit has expired. Once the cluster has discarded the permit's record, Release fails with [ErrNotFound].
func (p *Permit) Release(ctx context.Context) error {
	if !p.Allowed {
		return deniedPermitError()
	}
	_, err := p.c.submitOp(ctx, "", wire.Op{Kind: wire.ReleasePermit, Hold: &wire.HoldArgs{ID: p.id}})
	if err == nil { // only now, because this cancels ctx if it came from KeepAlive
		p.c.lines.Freed(p.line)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.released = true
		p.setValidUntil(time.Now())
	}
	return err
}

func deniedPermitError() error {
	return invalidRequest("the permit was denied, so there is nothing to renew or release")
}

// KeepAlive renews the permit whenever a third of its [TTL] has passed, until ctx ends, stop is
// called, or the client is closed. Use the returned context for the work that needs the permit: it
// ends with the cause [ErrPermitLost] before the permit can expire, unless the machine is suspended in the
// meantime. stop does not release the permit.
func (p *Permit) KeepAlive(ctx context.Context) (held context.Context, stop context.CancelFunc) {
	held, cancel := context.WithCancelCause(ctx)
	lose := func(why error) { cancel(fmt.Errorf("%w: %w", ErrPermitLost, why)) }
	renew := func() {
		defer context.AfterFunc(p.c.tasks.Context(), func() { lose(ErrClosed) })()
		lose(p.renewLoop(held))
	}
	switch {
	case !p.Allowed:
		lose(deniedPermitError())
	case p.c.closed.Load():
		lose(ErrClosed)
	default:
		p.c.tasks.Go(renew)
	}
	return held, func() { cancel(context.Canceled) }
}

// renewLoop renews the permit until ctx ends, or the permit is released or may have expired. It returns the reason.
func (p *Permit) renewLoop(ctx context.Context) (why error) {
	for ctx.Err() == nil {
		p.mu.Lock()
		left, released := time.Until(p.validUntil), p.released
		round, cancel := context.WithDeadline(ctx, p.validUntil)
		p.wakeups = append(p.wakeups, cancel)
		p.mu.Unlock()
		// Retry more often as the permit gets closer to expiring.
		if backoff.Sleep(round, min(p.ttl/3, max(left/2, time.Millisecond))) == nil {
			why = p.Renew(round, p.ttl)
		}
		cancel()
		switch {
		case released:
			return errors.New("it was released")
		case errors.Is(why, ErrAlreadySettled), errors.Is(why, ErrNotFound):
			return why
		case left <= 0:
			return fmt.Errorf("it was not renewed in time: %w", cmp.Or(why, context.DeadlineExceeded))
		}
	}
	return ctx.Err()
}
