// Package middleware contains the code that rlhttp, rlgrpc, rlcost, rlrate and the edge's reverse proxy share, so that
// they charge and refund requests, handle outages and log errors consistently.
package middleware

import (
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/util/connerr"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// ErrorLog logs errors that nobody would see otherwise. In an outage, every request has one, so it logs
// at most one every 10 seconds.
type ErrorLog struct {
	last atomic.Pointer[time.Time]
}

// Print logs err with [slog.Default], unless err is nil.
func (l *ErrorLog) Print(err error) {
	if errors.Is(err, errUnlimited) { // it comes only once
		slog.Warn("rlstore: failing open", "error", err)
		return
	}
	if errors.Is(err, errLocal) {
		slog.Warn("rlstore: limiting locally", "error", err)
		return
	}
	last := l.last.Load()
	due := err != nil && (last == nil || time.Since(*last) >= 10*time.Second)
	if due && l.last.CompareAndSwap(last, new(time.Now())) {
		slog.Error("rlstore: cannot check a rate limit", "error", err)
	}
}

// Seconds formats d for a header: in whole seconds, rounded up.
func Seconds(d time.Duration) string { return strconv.FormatInt(limitheader.Seconds(d), 10) }

// IsUnanswered reports whether a take failed because the cluster did not decide in time.
func IsUnanswered(err error) bool {
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOutcomeUnknown)
}

// MayFailOpen reports whether the option FailOpen lets a request pass after its take has failed with err.
func MayFailOpen(err error) bool {
	if errors.As(err, new(*connerr.TLSError)) { // a wrong CA must not turn off the limits
		return false
	}
	return IsUnanswered(err) && breaker.IsOutage(err) || errors.Is(err, client.ErrUnknownPolicy)
}

// Limits returns the state of each enforced limit, even if there is only one. The binding limit has its current
// values, which s.Limits lacks after a take served from memory.
func Limits(s *client.State) []client.LimitState {
	limits := slices.DeleteFunc(slices.Clone(s.Limits), func(l client.LimitState) bool { return l.Shadow })
	if len(limits) == 0 {
		limits = []client.LimitState{
			{Name: s.LimitName, Unit: s.Unit, Limit: s.Limit, Window: s.Window, Rate: s.Rate, Per: s.Per,
				Overage: s.Overage, IsFixed: s.IsFixed},
		}
	}
	for i := range limits {
		if l := &limits[i]; l.Name == s.LimitName {
			l.Remaining, l.RetryAfter, l.ResetAfter = s.Remaining, s.RetryAfter, s.ResetAfter
		}
	}
	return limits
}
