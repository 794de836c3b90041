package sim

import (
	"sync"
	"time"
)

// clock is a node's monotonic clock, or its time of day. It can run fast or slow, and jump.
type clock struct {
	mu       sync.Mutex
	baseTime time.Time     // when rate was set
	base     time.Duration // what the clock showed then
	ppm      int64         // drift in parts per million; negative means slow
}

func newClock(start time.Duration) *clock { return &clock{baseTime: time.Now(), base: start} }

// Now is a clustertime.Clock.
func (c *clock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int64(c.now())
}

func (c *clock) now() time.Duration {
	d := time.Since(c.baseTime)
	return c.base + d + time.Duration(int64(d)/1000*c.ppm/1000)
}

// jump changes the clock by d.
func (c *clock) jump(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base += d
}

// drift makes the clock run fast, or slow if ppm is negative.
func (c *clock) drift(ppm int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = c.now()
	c.baseTime, c.ppm = time.Now(), ppm
}
