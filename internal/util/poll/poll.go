// Package poll waits for conditions and repeats tasks.
package poll

import (
	"context"
	"time"
)

// Until calls done at once and then every interval until it returns true. If ctx ends
// first, it returns ctx's error.
func Until(ctx context.Context, interval time.Duration, done func() bool) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for !done() {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		if ctx.Err() != nil { // select may pick the tick even though ctx has ended
			return ctx.Err()
		}
	}
	return nil
}

// Within is like [Until], but also gives up after timeout. It reports whether done returned true.
func Within(ctx context.Context, timeout, interval time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return Until(ctx, interval, done) == nil
}

// Every calls f at once and then every interval until ctx ends.
func Every(ctx context.Context, interval time.Duration, f func(context.Context)) {
	_ = Until(ctx, interval, func() bool { f(ctx); return false })
}
