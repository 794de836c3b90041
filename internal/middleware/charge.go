package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/util/retry"
)

// Charge is one middleware's decision about a request. The next middleware decides with it in its context, so that
// all act as one. Those before it form a list.
type Charge struct {
	Decision client.Decision
	// Report describes this decision and the earlier ones, once [Charge.Describe] has been called.
	Report limitheader.Report

	earlier  *Charge
	request  Request
	sent     time.Time
	refunded atomic.Bool

	permit       *client.Permit // nil unless one is held
	stopRenewing func()
}

type chargeKey struct{}

// From returns the last charge of a request, or nil.
func From(ctx context.Context) *Charge {
	c, _ := ctx.Value(chargeKey{}).(*Charge)
	return c
}

// In returns the context for the next middleware. If c is nil, that finds no earlier charges.
func (c *Charge) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, chargeKey{}, c)
}

// Describe sets Report, and returns the report that it replaces.
func (c *Charge) Describe(styleOf func(budget int) limitheader.Style) (earlier limitheader.Report) {
	if c.earlier != nil {
		earlier = c.earlier.Report
	}
	c.Report = earlier.With(c.request.Policy, HeaderLimits(&c.Decision), styleOf, time.Now())
	return earlier
}

// Abort is for a request that won't reach its handler. So that nobody is billed for it, it refunds the charges that have a
// receipt, and permits, which never have one. So it does for Refundable ones. The others count attempts. c may be nil.
//
// A charge with a request id stays, because a retry would be served as its duplicate, and never be billed.
func (c *Charge) Abort(ctx context.Context) {
	for ; c != nil; c = c.earlier {
		goesBack := c.Decision.Receipt != "" || c.permit != nil || c.request.Refundable
		if goesBack && c.request.item().RequestID == "" {
			c.Refund(ctx)
		}
	}
}

var errNoRefund = errors.New("the middleware's Taker has no Refund method; add one that calls Client.Refund")

// Refund undoes an allowed charge, at most once. It goes on if ctx ends, and is retried after an outage. A duplicate
// was paid by another request.
func (c *Charge) Refund(ctx context.Context) {
	if !c.Decision.Allowed || c.Decision.Duplicate || c.refunded.Swap(true) {
		return
	}
	isIdempotent := c.Decision.Source == api.SourceStore // a take from memory could be refunded twice
	mayRepeat := func(err error) bool { return isIdempotent && isTemporary(err) }
	if err := retry.InBackground(context.WithoutCancel(ctx), c.sendRefund, mayRepeat, nil); err != nil {
		c.request.OnError(fmt.Errorf("a request may stay charged, because its refund has failed: %w", err))
	}
}

// sendRefund leaves out the limits that have begun a new window or are full again.
func (c *Charge) sendRefund(ctx context.Context) error {
	d, ok := c.Decision.After(time.Since(c.sent))
	if !ok {
		return nil
	}
	refunder, ok := c.request.Taker.(Refunder)
	if !ok {
		return errNoRefund
	}
	return refunder.Refund(ctx, d)
}

// isTemporary accepts only the errors of a real client, because a mock doesn't expect a call after its test has ended.
func isTemporary(err error) bool {
	isFromClient := errors.As(err, new(connerr.Reasoner))
	return isFromClient && IsUnanswered(err) && !errors.Is(err, client.ErrClosed)
}

// hold renews a permit until [Charge.Release], even if the sender hangs up.
func (c *Charge) hold(ctx context.Context, permit *client.Permit) {
	if !permit.Allowed {
		return
	}
	held, stop := permit.KeepAlive(context.WithoutCancel(ctx))
	c.permit = permit
	c.stopRenewing = func() {
		if held.Err() != nil {
			c.request.OnError(context.Cause(held))
		}
		stop()
	}
}

// HasPermit reports whether the charge needs a [Charge.Release].
func (c *Charge) HasPermit() bool { return c.permit != nil }

// Release returns the charge's permit, if it has one. It goes on if ctx ends, and is retried after an outage.
func (c *Charge) Release(ctx context.Context) {
	if c.permit == nil {
		return
	}
	c.stopRenewing()
	if err := retry.InBackground(context.WithoutCancel(ctx), c.permit.Release, isTemporary, nil); err != nil {
		c.request.OnError(fmt.Errorf("a permit may stay in use until it expires: %w", err))
	}
}

// releaseWait is how long a response waits at most for the release of its permit. That outlasts an election.
const releaseWait = time.Second

// Settle ends the charge of an HTTP request: it refunds the charge if asked to, and releases its permit.
func (c *Charge) Settle(ctx context.Context, refund bool) {
	if !c.HasPermit() {
		if refund {
			c.Refund(ctx)
		}
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if refund {
			c.Refund(ctx)
		}
		c.Release(ctx)
	}()
	select {
	case <-done:
	case <-time.After(releaseWait):
	}
}
