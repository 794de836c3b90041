// Package retry retries releases and refunds in the background. It is for those that the client or a middleware makes
// on the application's behalf, such as the refund of a canceled take. The application has no handle with which to retry
// them, so a short outage would otherwise leave the tokens charged.
package retry

import (
	"context"
	"log/slog"
	"runtime/debug"
	"time"
)

// A call fails without a request while its breaker is open, so the retries add no load to an outage.
const (
	pause    = 500 * time.Millisecond
	retryFor = 4 * time.Minute // a shard forgets a refund's request id after five
)

// InBackground calls release and returns its error. While isTemporary accepts the latest error, it repeats the call in
// the background. It uses timers, so that no goroutine outlives a closed client.
//
// If the last attempt fails, onFailure gets its error. onFailure may be nil.
func InBackground(ctx context.Context, release func(context.Context) error, isTemporary func(error) bool,
	onFailure func(error)) error {
	start := time.Now()
	var attempt func(context.Context) error
	attempt = func(ctx context.Context) error {
		err := release(ctx)
		if isTemporary(err) && time.Since(start) < retryFor {
			time.AfterFunc(pause, func() {
				defer logPanic()
				_ = attempt(context.Background()) // a framework may reuse ctx by then
			})
		} else if err != nil && onFailure != nil {
			onFailure(err)
		}
		return err
	}
	return attempt(ctx)
}

// logPanic recovers from a panic in the application's code, which would terminate the process on a timer's goroutine.
func logPanic() {
	if value := recover(); value != nil {
		slog.Error("rlstore: a retried refund or release has panicked, so its request may stay charged; "+
			"make sure that your Taker's Refund works without the request's context",
			"panic", value, "stack", string(debug.Stack()))
	}
}
