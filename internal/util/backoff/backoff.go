// Package backoff computes the delays between retries.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	minBackoff = 5 * time.Millisecond // short, because a new leader is often ready at once
	maxBackoff = 250 * time.Millisecond
)

// Backoff computes exponentially growing delays. They are jittered, so that clients don't all retry at once.
// The zero value starts with the shortest one.
type Backoff struct{ last time.Duration }

// Next returns the next wait. It is at least minWait.
func (b *Backoff) Next(minWait time.Duration) time.Duration {
	b.last = min(max(2*b.last, minBackoff), maxBackoff)
	d := b.last/2 + rand.N(b.last/2+1)
	if minWait > 0 {
		d = max(d, minWait+rand.N(minWait/4+1))
	}
	return d
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 { // with Go 1.26, concurrent expired timers in a synctest bubble can crash the race detector
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
