// Package rlrate provides a Limiter that can replace the one in golang.org/x/time/rate. It has most of the
// same methods, but many processes can share its bucket.
//
//	limiter := rlrate.New(c, "api", "user:42")
//	err := limiter.Wait(ctx)
package rlrate

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/option"
)

// Limiter limits one key by one policy. Some things differ from golang.org/x/time/rate:
//
//   - Each method calls the cluster, unless the client has a lease or a soft bucket for the key.
//     Methods without a context time out as set by [client.WithTimeout].
//   - Methods ignore their time argument, because the cluster uses its own clock.
//   - Wait and Reserve can reserve tokens up to a day ahead, with a single request. Waiting callers are served in
//     order.
//   - If a take fails, nothing is allowed. Allow and Reserve log one such error every 10 seconds
//     with [log/slog]. To handle errors yourself, use [client.Client.Take].
//   - Cancel returns the tokens even after the delay has passed. If later callers are waiting, the next one gets the turn.
//   - There is no SetLimit and no SetBurst: edit the policy instead.
//
// A Limiter has no state and is safe for concurrent use.
type Limiter struct {
	c           *client.Client
	policy, key string
	options     *[]client.TakeOption // a pointer keeps the type comparable
}

var errorLog middleware.ErrorLog

// New returns a limiter for a key. It does not use the network.
func New(c *client.Client, policy, key string) *Limiter {
	return &Limiter{c: c, policy: policy, key: key}
}

// With returns a limiter that adds options to its takes and peeks, such as [client.Also] and [client.Priority].
func (l *Limiter) With(opts ...client.TakeOption) *Limiter {
	return &Limiter{l.c, l.policy, l.key, new(slices.Clone(l.optionsAnd(opts...)))}
}

func (l *Limiter) optionsAnd(more ...client.TakeOption) []client.TakeOption {
	if l.options == nil {
		return more
	}
	return slices.Concat(*l.options, more)
}

// Allow takes one token and reports whether there was one.
func (l *Limiter) Allow() bool { return l.AllowN(time.Time{}, 1) }

// AllowN takes n tokens, or none, and reports whether there were enough. It ignores the time.
func (l *Limiter) AllowN(_ time.Time, n int) bool {
	if n <= 0 {
		return true
	}
	d, err := l.c.Take(context.Background(), l.policy, l.key, int64(n), l.optionsAnd()...)
	errorLog.Print(err)
	return err == nil && d.Allowed
}

// Wait takes one token, and waits for it if necessary. See [Limiter.WaitN].
func (l *Limiter) Wait(ctx context.Context) error { return l.WaitN(ctx, 1) }

// WaitN takes n tokens, and waits until the bucket has them.
//
// It fails at once with [context.DeadlineExceeded] if ctx would end before that, and with
// [client.ErrCostExceedsBurst] if n exceeds the burst. If the cluster does not respond, a soft bucket or
// the policy's on_unavailable decides. If ctx ends during the wait, WaitN tries to return the tokens. After
// any other error, nothing is charged, unless it is [client.ErrOutcomeUnknown].
//
// If the key is blocked or paused, WaitN also waits until that ends. If an override denies the key, it fails at once.
// If a limit has headroom or credits, waiting callers poll, so they are not served in order.
func (l *Limiter) WaitN(ctx context.Context, n int) error {
	if n <= 0 {
		return ctx.Err()
	}
	d, err := l.takeInTime(ctx, n)
	if err != nil {
		return err
	}
	// An outage fallback must not let Wait succeed after its deadline.
	if ctx.Err() != nil && d.Commit == (api.Commit{}) { // no shard has had a part in it
		return fmt.Errorf("rlstore: %w: %w", ctx.Err(), client.ErrOutcomeUnknown)
	}
	if !d.Allowed && (d.Source == api.SourceOverride || d.LimitName == api.DenyLimit) {
		return fmt.Errorf("rlstore: an override of policy %s denies all takes of %s", d.Policy, d.Key)
	}
	if !d.Allowed {
		return fmt.Errorf("rlstore: policy %s allows %s to take %d tokens only after %v: %w",
			d.Policy, d.Key, n, d.RetryAfter, context.DeadlineExceeded)
	}
	return nil
}

// longestWait is how far ahead the cluster reserves tokens.
const longestWait = api.MaxWait * time.Millisecond

// Reserve reserves one token. See [Limiter.ReserveN].
func (l *Limiter) Reserve() *Reservation { return l.ReserveN(time.Time{}, 1) }

// ReserveN takes n tokens, even if the bucket will only have them later: wait for
// [Reservation.Delay] before you use them. The reservation is not OK if n exceeds the burst, if
// the wait would exceed a day, or if the take fails. ReserveN ignores its time argument.
func (l *Limiter) ReserveN(_ time.Time, n int) *Reservation {
	if n <= 0 {
		return &Reservation{ok: true, cancel: func() {}}
	}
	d, err := l.c.Take(context.Background(), l.policy, l.key, int64(n), l.optionsAnd(client.MaxWait(longestWait))...)
	errorLog.Print(err)
	return &Reservation{
		ok: err == nil && d.Allowed, readyAt: time.Now().Add(d.Wait),
		cancel: sync.OnceFunc(func() { _ = l.c.Refund(context.Background(), d) }),
	}
}

// Burst returns the burst of the tightest limit, or 0 if the cluster does not respond.
func (l *Limiter) Burst() int { return int(min(l.peek().Limit, math.MaxInt)) }

// Limit returns the rate of the tightest limit in tokens per second, or 0 if the cluster does not
// respond. A month counts as 31 days.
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

// takeInTime takes n tokens, and waits for them as long as ctx allows. The cluster lends nothing to a blocked key, nor
// from a limit with headroom or credits. Then takeInTime waits first, if there is time.
func (l *Limiter) takeInTime(ctx context.Context, n int) (client.Decision, error) {
	for {
		maxWait := longestWait
		if end, ok := ctx.Deadline(); ok {
			maxWait = min(maxWait, time.Until(end))
		}
		d, err := l.c.TakeAndWait(ctx, l.policy, l.key, int64(n), maxWait, l.optionsAnd()...)
		if err != nil || d.Allowed || d.RetryAfter > maxWait {
			return d, err
		}
		pause := d.ResetAfter
		if d.LimitName != api.BlockLimit {
			if pause = l.wholeWait(ctx, &d); pause > maxWait {
				return d, nil
			}
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return d, ctx.Err()
		}
	}
}

// wholeWait returns when a denied take would pass without borrowing, or InfDuration if that is unknown. Its RetryAfter
// doesn't say so, because a limit that lends tokens subtracts the take's maximum wait.
func (l *Limiter) wholeWait(ctx context.Context, d *client.Decision) time.Duration {
	if d.Source != api.SourceStore && d.Source != api.SourceOverflow {
		return InfDuration
	}
	withCost := option.Func(func(peek *batcher.Item) { peek.Cost = d.Cost })
	s, err := l.c.Peek(ctx, l.policy, l.key, l.optionsAnd(withCost)...)
	isBehindBacklog := d.RetryAfter > s.RetryAfter+time.Second // the cluster doesn't know the calls that wait here
	if err != nil || isBehindBacklog {
		return InfDuration
	}
	return max(s.RetryAfter, d.RetryAfter, time.Millisecond)
}

// peek returns the state of the bucket, or a zero State if the cluster does not respond.
func (l *Limiter) peek() client.State {
	s, err := l.c.Peek(context.Background(), l.policy, l.key, l.optionsAnd()...)
	if err != nil {
		return client.State{}
	}
	if s.Limit == 0 { // a blocked or denied key has no tokens, but it keeps its burst and rate
		for _, own := range middleware.Limits(&s) {
			if own.Limit > 0 && (s.Limit == 0 || own.Limit < s.Limit) {
				s.Limit, s.Window, s.Rate, s.Per = own.Limit, own.Window, own.Rate, own.Per
			}
		}
	}
	return s
}

// InfDuration is the delay of a reservation that is not OK.
const InfDuration = time.Duration(1<<63 - 1)

// Reservation holds tokens that [Limiter.Reserve] has reserved. [Reservation.Cancel] returns its tokens.
type Reservation struct {
	ok      bool
	readyAt time.Time // when the tokens can be used
	cancel  func()
}

// OK reports whether the tokens were taken.
func (r *Reservation) OK() bool { return r.ok }

// Delay returns how long to wait before using the tokens. It is [InfDuration] if the
// reservation is not OK.
func (r *Reservation) Delay() time.Duration {
	if !r.ok {
		return InfDuration
	}
	return max(0, time.Until(r.readyAt))
}

// DelayFrom is [Reservation.Delay]. It ignores the time.
func (r *Reservation) DelayFrom(time.Time) time.Duration { return r.Delay() }

// Cancel returns the reserved tokens. Further calls have no effect. It does not report errors; use
// [client.Client.Refund] if you need them.
func (r *Reservation) Cancel() { r.cancel() }

// CancelAt is [Reservation.Cancel]. It ignores the time.
func (r *Reservation) CancelAt(time.Time) { r.Cancel() }
