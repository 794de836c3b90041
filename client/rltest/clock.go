package rltest

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// clock is the store's time as a [client.Clock], for leases and local buckets.
type clock struct {
	start        time.Time    // time of day at the start
	runningSince time.Time    // when the store was opened with Running; else zero
	advanced     atomic.Int64 // nanoseconds added by Advance

	mu     sync.Mutex
	timers map[*timer]bool
}

// timer calls f at a time of the store.
type timer struct {
	at   time.Duration
	f    func()
	real *time.Timer // only with Running
}

// Now implements [client.Clock].
func (c *clock) Now() time.Duration {
	d := time.Duration(c.advanced.Load())
	if !c.runningSince.IsZero() {
		d += time.Since(c.runningSince)
	}
	return d
}

// AfterFunc implements [client.Clock].
func (c *clock) AfterFunc(d time.Duration, f func()) (stop func()) {
	t := &timer{at: c.Now() + d, f: f}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timers == nil {
		c.timers = map[*timer]bool{}
	}
	c.timers[t] = true
	if !c.runningSince.IsZero() {
		t.real = time.AfterFunc(d, func() { c.fire(t) })
	}
	return func() { c.stop(t) }
}

// stop removes a timer. It returns false if somebody else has already done so.
func (c *clock) stop(t *timer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	had := c.timers[t]
	delete(c.timers, t)
	if t.real != nil {
		t.real.Stop()
	}
	return had
}

func (c *clock) fire(t *timer) {
	if c.stop(t) {
		t.f()
	}
}

// fireDue fires all timers whose time has come, the earliest first.
func (c *clock) fireDue() {
	for {
		now := c.Now()
		c.mu.Lock()
		due := slices.DeleteFunc(slices.Collect(maps.Keys(c.timers)), func(t *timer) bool { return t.at > now })
		c.mu.Unlock()
		if len(due) == 0 {
			return
		}
		slices.SortFunc(due, func(a, b *timer) int { return cmp.Compare(a.at, b.at) })
		for _, t := range due {
			c.fire(t)
		}
	}
}
