// Package middleware contains code shared by rlhttp, rlgrpc, rlcost and rlrate.
package middleware

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/breaker"
	"github.com/rlstore/rlstore/internal/connerr"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// Taker is implemented by [client.Client].
type Taker interface {
	Take(ctx context.Context, policy, key string, cost int64, opts ...client.TakeOption) (client.Decision, error)
}

// ErrRequestEnded means that a request was canceled or has passed its deadline. It must not be served, regardless of
// the policy or FailOpen. Otherwise, callers could bypass the limit with a tiny deadline.
var ErrRequestEnded = errors.New("the request has ended")

// Take charges an incoming request, whose context is ctx. It passes the client's errors to onError, unless the
// sender has disconnected.
//
// The client doesn't see the request's deadline, so the client's own timeout also applies, and a take can't use up the
// time that the request needs for its work.
func Take(ctx context.Context, t Taker, policy, key string, cost int64, opts []client.TakeOption,
	onError func(error)) (client.Decision, error) {
	d, err := t.Take(hiddenDeadline{ctx}, policy, key, cost, opts...)
	if err != nil && ctx.Err() != context.Canceled {
		onError(err)
	}
	if ctx.Err() != nil {
		return client.Decision{}, ErrRequestEnded
	}
	return d, err
}

type hiddenDeadline struct{ context.Context }

func (hiddenDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// ErrorLog logs errors that nobody would see otherwise. In an outage, every request has one, so it logs
// at most one every 10 seconds.
type ErrorLog struct {
	last atomic.Pointer[time.Time]
}

// Print logs err with [slog.Default], unless err is nil.
func (l *ErrorLog) Print(err error) {
	last := l.last.Load()
	due := err != nil && (last == nil || time.Since(*last) >= 10*time.Second)
	if due && l.last.CompareAndSwap(last, new(time.Now())) {
		slog.Error("rlstore: cannot check a rate limit", "error", err)
	}
}

// Seconds formats d for a header: in whole seconds, rounded up.
func Seconds(d time.Duration) string { return strconv.FormatInt(limitheader.Seconds(d), 10) }

// IsUnanswered reports whether a take failed because the store did not decide in time.
func IsUnanswered(err error) bool {
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOutcomeUnknown)
}

// IsSendersFault reports whether a take failed because of the key or the cost that a request has given it.
func IsSendersFault(err error) bool {
	return errors.Is(err, client.ErrInvalidRequest) || errors.Is(err, client.ErrCostExceedsBurst)
}

// MayFailOpen reports whether the option FailOpen lets a request pass after its take has failed with err.
func MayFailOpen(err error) bool {
	if errors.As(err, new(*connerr.TLSError)) { // a wrong CA must not turn off the limits
		return false
	}
	return IsUnanswered(err) && breaker.IsOutage(err) || errors.Is(err, client.ErrUnknownPolicy)
}

// Limits returns the state of each enforced limit, even if there is only one. The binding limit has its current
// values, which s.Limits lacks after a decision from memory.
func Limits(s *client.State) []client.LimitState {
	limits := slices.DeleteFunc(slices.Clone(s.Limits), func(l client.LimitState) bool { return l.Shadow })
	if len(limits) == 0 {
		limits = []client.LimitState{
			{Name: s.LimitName, Unit: s.Unit, Limit: s.Limit, Window: s.Window, Rate: s.Rate, Per: s.Per, Overage: s.Overage},
		}
	}
	for i := range limits {
		if l := &limits[i]; l.Name == s.LimitName {
			l.Remaining, l.RetryAfter, l.ResetAfter = s.Remaining, s.RetryAfter, s.ResetAfter
		}
	}
	return limits
}
