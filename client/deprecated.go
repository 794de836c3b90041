package client

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

// This file keeps programs working that were written before 0.2.0.
// deploy/migrate-layout2/README.md lists the names that could not stay.

// Hold is the old name of [Reservation].
//
// Deprecated: Use [Reservation].
type Hold = Reservation

// Local acts like [Closed], because the client has no limits for a policy that it does not know.
//
// Deprecated: Use [Closed], and set on_unavailable to local in the policy.
const Local Rule = 2

// WithMaxInFlight sets how many batches per shard may wait for a response. The default is 2, or more if
// the cluster is far away.
//
// Deprecated: Leave it out. The client chooses the number from the round trip time.
func WithMaxInFlight(n int) Option { return func(c *config) { c.maxInFlight = &n } }

// InfDuration is the delay of a [LimiterReservation] that is not OK.
//
// Deprecated: Use InfDuration in package rlrate.
const InfDuration = time.Duration(math.MaxInt64)

// Limiter limits one key by one policy. Its methods work like those of the Limiter in package rlrate, but log no
// errors. It has its own code, because rlrate imports this package.
//
// Deprecated: Use Limiter in package rlrate.
type Limiter struct {
	c           *Client
	policy, key string
}

// Limiter returns a limiter for a key. It does not use the network.
//
// Deprecated: Use New in package rlrate.
func (c *Client) Limiter(policy, key string) *Limiter { return &Limiter{c, policy, key} }

// Allow takes one token and reports whether there was one.
func (l *Limiter) Allow() bool { return l.AllowN(time.Time{}, 1) }

// AllowN takes n tokens, or none, and reports whether there were enough. It ignores the time.
func (l *Limiter) AllowN(_ time.Time, n int) bool { return l.reserve(n, 0).OK() }

// Wait takes one token, and waits for it if necessary.
func (l *Limiter) Wait(ctx context.Context) error { return l.WaitN(ctx, 1) }

// WaitN takes n tokens, and waits until the bucket has them. It fails at once with [context.DeadlineExceeded] if ctx
// would end before that. If ctx ends during the wait, it tries to return the tokens.
func (l *Limiter) WaitN(ctx context.Context, n int) error {
	if n <= 0 {
		return ctx.Err()
	}
	maxWait := api.MaxWait * time.Millisecond
	if end, ok := ctx.Deadline(); ok {
		maxWait = min(maxWait, time.Until(end))
	}
	d, err := l.c.TakeAndWait(ctx, l.policy, l.key, int64(n), maxWait)
	return l.rejection(ctx, &d, err)
}

// Reserve reserves one token.
func (l *Limiter) Reserve() *LimiterReservation { return l.ReserveN(time.Time{}, 1) }

// ReserveN takes n tokens, even if the bucket will only have them later. The result is not OK if n exceeds the burst,
// if the wait would exceed a day, or if the take fails. It ignores the time.
func (l *Limiter) ReserveN(_ time.Time, n int) *LimiterReservation {
	return l.reserve(n, api.MaxWait*time.Millisecond)
}

func (l *Limiter) reserve(n int, maxWait time.Duration) *LimiterReservation {
	r, ctx := &LimiterReservation{cancel: func() {}}, context.Background()
	if n <= 0 {
		return r
	}
	d, err := l.c.Take(ctx, l.policy, l.key, int64(n), MaxWait(maxWait))
	if r.err = l.rejection(ctx, &d, err); r.err == nil {
		r.readyAt = time.Now().Add(d.Wait)
		r.cancel = sync.OnceFunc(func() { _ = l.c.Refund(ctx, d) }) // if it fails, they stay charged
	}
	return r
}

// rejection returns why a take with this result must not go ahead, or nil.
func (l *Limiter) rejection(ctx context.Context, d *Decision, err error) error {
	switch {
	case err != nil:
		return err
	case ctx.Err() != nil && d.Commit == (api.Commit{}): // no shard has had a part in it
		// An outage fallback must not let Wait succeed after its deadline.
		return fmt.Errorf("rlstore: %w: %w", ctx.Err(), ErrOutcomeUnknown)
	case !d.Allowed:
		return fmt.Errorf("rlstore: policy %s allows %s to take %d tokens only after %v: %w",
			l.policy, l.key, d.Cost, d.RetryAfter, context.DeadlineExceeded)
	}
	return nil
}

// Burst returns the burst of the tightest limit, or 0 if the cluster does not respond.
func (l *Limiter) Burst() int { return int(min(l.peek().Limit, math.MaxInt)) }

// Limit returns the rate of the tightest limit in tokens per second, or 0 if the cluster does not respond.
func (l *Limiter) Limit() float64 {
	s := l.peek()
	switch s.Window {
	case 0:
		return 0
	case InfDuration: // the bucket needs even longer to fill
		return float64(s.Rate) / s.Per.Seconds()
	}
	return float64(s.Limit) / s.Window.Seconds()
}

// Tokens returns the number of whole tokens left, or 0 if the cluster does not respond.
func (l *Limiter) Tokens() float64 { return float64(l.peek().Remaining) }

// TokensAt is [Limiter.Tokens]. It ignores the time.
func (l *Limiter) TokensAt(time.Time) float64 { return l.Tokens() }

func (l *Limiter) peek() State {
	s, err := l.c.Peek(context.Background(), l.policy, l.key)
	if err != nil {
		return State{}
	}
	return s
}

// LimiterReservation holds tokens that [Limiter.Reserve] has reserved. It used to be called Reservation.
//
// Deprecated: Use Reservation in package rlrate.
type LimiterReservation struct {
	err     error     // why the tokens were not taken
	readyAt time.Time // when they can be used
	cancel  func()
}

// OK reports whether the tokens were taken.
func (r *LimiterReservation) OK() bool { return r.err == nil }

// Delay returns how long to wait before using the tokens. It is [InfDuration] if the reservation is not OK.
func (r *LimiterReservation) Delay() time.Duration {
	if !r.OK() {
		return InfDuration
	}
	return max(0, time.Until(r.readyAt))
}

// DelayFrom is [LimiterReservation.Delay]. It ignores the time.
func (r *LimiterReservation) DelayFrom(time.Time) time.Duration { return r.Delay() }

// Cancel returns the tokens, once. It does not report errors.
func (r *LimiterReservation) Cancel() { r.cancel() }

// CancelAt is [LimiterReservation.Cancel]. It ignores the time.
func (r *LimiterReservation) CancelAt(time.Time) { r.Cancel() }
