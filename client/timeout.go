package client

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/inbound"
)

// A call always ends when its context does. The table shows what the client's own timeout does:
//
//	ctx has a deadline  outage fallback  the timeout
//	no                  no               fails the call
//	yes                 no               is ignored, because the caller has chosen how long to wait
//	either              yes              lets the fallback decide, so that an outage doesn't use up the deadline
//
// The timeout counts from when the caller began to wait, including any wait for a lease. If a batch is split, each part
// gets the whole timeout; otherwise, a large batch would look like an outage. After a real timeout, the shard's breaker
// fails the remaining parts at once. Time in which the process was frozen doesn't count.

// timeoutError means that the client's own timeout ended a call.
type timeoutError time.Duration

func (e timeoutError) Error() string {
	return "no response within the client's timeout of " + time.Duration(e).String()
}

func (timeoutError) Unwrap() error { return context.DeadlineExceeded }

// nameTimeout tells the client's timeout from the deadline of the caller's ctx, after one of them may have caused err.
func (c *Client) nameTimeout(ctx context.Context, err error) error {
	if err == context.DeadlineExceeded && ctx.Err() == nil {
		return timeoutError(c.timeout)
	}
	return err
}

// timeoutApplies reports whether the client's timeout limits a call.
func timeoutApplies(ctx context.Context, hasRule bool) bool {
	_, hasDeadline := ctx.Deadline()
	return !hasDeadline || hasRule
}

// deadlineSlack is how long before a deadline a cancellation counts as its expiry. A gRPC client cancels its call at the
// deadline, and that races with the server's own timer.
const deadlineSlack = 20 * time.Millisecond

// isTrueCancel reports whether the caller has canceled ctx for a reason other than a timeout.
func (call *clusterCall) isTrueCancel(ctx context.Context) bool {
	if call.forProxy || ctx.Err() != context.Canceled {
		return false
	}
	if request := inbound.From(ctx); request != nil {
		ctx = request.Context
	}
	deadline, hasDeadline := ctx.Deadline()
	return !hasDeadline || time.Until(deadline) > deadlineSlack
}

// withTimeoutSince returns a context that ends with ctx, or with the client's timeout if that applies.
func (c *Client) withTimeoutSince(ctx context.Context, start time.Time,
	hasRule bool) (context.Context, context.CancelFunc) {
	if timeoutApplies(ctx, hasRule) {
		return c.freezes.WithTimeout(ctx, start, c.timeout)
	}
	return context.WithCancel(ctx)
}

// withTimeout returns a context that ends with ctx or with the client. If ctx has no deadline, the
// client's timeout applies.
func (c *Client) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if timeoutApplies(ctx, false) {
		return c.untilClosed(context.WithTimeout(ctx, c.timeout)) // a real deadline, because the node is told of it
	}
	return c.untilClosed(context.WithCancel(ctx))
}

// untilClosed makes [Client.Close] cancel ctx.
func (c *Client) untilClosed(ctx context.Context, cancel context.CancelFunc) (context.Context, context.CancelFunc) {
	stop := context.AfterFunc(c.tasks.Context(), cancel)
	return ctx, func() { stop(); cancel() }
}

// stopErr returns why a context from withTimeout has ended.
func (c *Client) stopErr(ctx context.Context) error {
	if c.closed.Load() {
		return ErrClosed
	}
	return ctx.Err()
}
