package client

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// breaker is a circuit breaker: when the store does not answer, only a few calls wait for
// their timeout, and the others fail at once. The zero value is closed. It is safe for
// concurrent use.
//
// A failure opens the breaker. Then it lets through one call at a time, as a probe, at
// growing intervals. Any success closes it, even from a call that started earlier.
type breaker struct {
	open atomic.Bool

	mu        sync.Mutex
	wait      int64 // nanoseconds between probes, without the jitter
	nextProbe int64 // when the next probe may start
	probing   bool  // a probe is running
}

// The wait between probes doubles from minProbeInterval up to maxProbeInterval.
const (
	minProbeInterval = int64(100 * time.Millisecond)
	maxProbeInterval = int64(2 * time.Second)
	// probeTimeout is how long to wait for the outcome of a probe. Its caller may have given up
	// without reporting one.
	probeTimeout = int64(10 * time.Second)
)

// isOpen reports whether the breaker is open.
func (b *breaker) isOpen() bool { return b.open.Load() }

// isStale reports whether a probe has been due for a while, because there were no calls. In that case, the
// store may have recovered long ago.
func (b *breaker) isStale(now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return now > b.nextProbe+int64(time.Second)
}

// allow reports whether a call may go to the store. If so, the caller must report its outcome
// with recordSuccess or recordFailure.
func (b *breaker) allow(now int64) bool {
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

// recordSuccess records that the store has answered. It reports whether this closed the breaker.
func (b *breaker) recordSuccess() (closed bool) {
	if !b.open.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wait, b.probing = 0, false
	return b.open.Swap(false)
}

// recordFailure records that the store has not answered, or cannot decide. It reports whether this
// opened the breaker.
func (b *breaker) recordFailure(now int64) (opened bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	opened = !b.open.Load()
	if !opened && !b.probing { // a call that started before the breaker opened
		return false
	}
	b.probing = false
	b.wait = min(max(2*b.wait, minProbeInterval), maxProbeInterval)
	b.nextProbe = now + b.wait/2 + rand.Int64N(b.wait/2) // so that clients do not probe all at once
	b.open.Store(true)
	return opened
}
