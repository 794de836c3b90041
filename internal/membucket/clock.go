package membucket

import (
	"sync/atomic"
	"time"
)

// instant is a point in time, as returned by [Table.now]. 0 stands for "not set".
type instant = time.Duration

// Clock measures the age of leases and local buckets. It never runs backward, and is safe for
// concurrent use.
type Clock interface {
	// Now returns the time since a fixed moment.
	Now() time.Duration
	// AfterFunc calls f after d in its own goroutine, or later if the machine is suspended
	// in the meantime. stop cancels the call if f has not started yet.
	AfterFunc(d time.Duration, f func()) (stop func())
}

// MachineClock returns a clock that keeps running while the machine is suspended. This works
// only on Linux: on other systems, a machine that resumes may still spend leases that have
// expired.
func MachineClock() Clock {
	sinceStart := func() int64 { return int64(time.Since(processStart)) }
	return newMachineClock(bootTime, sinceStart, func() (wall, awake int64) {
		now := time.Now()
		return now.UnixNano(), int64(now.Sub(processStart))
	})
}

var processStart = time.Now()

// machineClock is the monotonic clock plus the time spent suspended. The monotonic clock itself stops while
// the machine is suspended.
//
// The kernel knows the time spent suspended, but a system call takes longer than a take from memory. So
// the clock asks the kernel only if the wall clock has jumped, as it does when a machine
// resumes. It looks for a jump at most once per maxGap, because reading both clocks takes
// twice as long as reading one.
type machineClock struct {
	boot  func() int64               // a clock that also runs while the machine is suspended
	awake func() int64               // the monotonic clock
	both  func() (wall, awake int64) // the wall clock and the monotonic one, at the same time

	bootStart, awakeStart int64

	suspended  atomic.Int64 // time suspended since the start
	wallOffset atomic.Int64 // wall - awake when suspended was last updated
	checked    atomic.Int64 // awake when the two clocks were last compared
}

func newMachineClock(boot, awake func() int64, both func() (wall, awake int64)) *machineClock {
	c := &machineClock{boot: boot, awake: awake, both: both, bootStart: boot()}
	wall, start := both()
	c.awakeStart = start
	c.wallOffset.Store(wall - start)
	c.checked.Store(start)
	return c
}

const (
	// maxReadSkew is how far the clocks may seem to jump because they are not read at the same
	// instant. A suspended machine takes longer than that to resume.
	maxReadSkew = int64(time.Millisecond)

	// maxGap is how far the monotonic clock may advance between two comparisons. It is too
	// short for a suspension to go unnoticed: the monotonic clock runs for milliseconds
	// while the kernel stops and restarts processes and devices.
	maxGap = int64(10 * time.Microsecond)
)

func (c *machineClock) Now() time.Duration {
	awake := c.awake()
	if awake-c.checked.Load() > maxGap {
		awake = c.check()
	}
	return time.Duration(awake - c.awakeStart + c.suspended.Load())
}

// check updates suspended and returns the monotonic time.
func (c *machineClock) check() int64 {
	wall, awake := c.both()
	if moved := wall - awake - c.wallOffset.Load(); moved > maxReadSkew || moved < -maxReadSkew {
		suspended := c.boot() - c.bootStart - (awake - c.awakeStart)
		for old := c.suspended.Load(); old < suspended && !c.suspended.CompareAndSwap(old, suspended); {
			old = c.suspended.Load()
		}
		c.wallOffset.Store(wall - awake)
	}
	c.checked.Store(awake) // last, because callers that skip the check rely on suspended
	return awake
}

func (c *machineClock) AfterFunc(d time.Duration, f func()) (stop func()) {
	t := time.AfterFunc(d, f)
	return func() { t.Stop() }
}
