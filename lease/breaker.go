package lease

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Breaker is a circuit breaker: when the store does not answer, only a few calls wait for
// their timeout, and the others fail at once. The zero value is closed. It is safe for
// concurrent use.
//
// A failure opens the breaker. Then it lets through one call at a time, as a probe, at
// growing intervals. Any success closes it, even from a call that started earlier.
type Breaker struct {
	open atomic.Bool

	mu        sync.Mutex
	wait      int64 // nanoseconds between probes, without the jitter
	nextProbe int64 // when the next probe may start
	probing   bool  // a probe is running
	openedAt  int64 // when the breaker opened
}

// The wait between probes doubles from minProbeInterval up to maxProbeInterval.
const (
	minProbeInterval = int64(100 * time.Millisecond)
	maxProbeInterval = int64(2 * time.Second)
	// probeTimeout is how long to wait for the outcome of a probe. Its caller may have given up
	// without reporting one.
	probeTimeout = int64(10 * time.Second)
)

// IsOpen reports whether the breaker is open.
func (b *Breaker) IsOpen() bool { return b.open.Load() }

// Since returns when the breaker opened. It is valid only while the breaker is open.
func (b *Breaker) Since() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.openedAt
}

// IsStale reports whether a probe has been due for a while, because there were no calls. In that case, the
// store may have recovered long ago.
func (b *Breaker) IsStale(now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return now > b.nextProbe+int64(time.Second)
}

// Allow reports whether a call may go to the store. If so, the caller must report its outcome
// with Success or Failure.
func (b *Breaker) Allow(now int64) bool {
	if !b.open.Load() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !b.open.Load():
		return true
	case now < b.nextProbe:
		return false
	}
	b.nextProbe, b.probing = now+probeTimeout, true
	return true
}

// Success records that the store has answered. It reports whether this closed the breaker.
func (b *Breaker) Success() (closed bool) {
	if !b.open.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wait, b.probing = 0, false
	return b.open.Swap(false)
}

// Failure records that the store has not answered, or cannot decide. It reports whether this
// opened the breaker.
func (b *Breaker) Failure(now int64) (opened bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch opened = !b.open.Load(); {
	case opened:
		b.openedAt = now
	case !b.probing: // a call that started before the breaker opened
		return false
	}
	b.probing = false
	b.wait = min(max(2*b.wait, minProbeInterval), maxProbeInterval)
	b.nextProbe = now + b.wait/2 + rand.Int64N(b.wait/2) // so that clients do not probe all at once
	b.open.Store(true)
	return opened
}
