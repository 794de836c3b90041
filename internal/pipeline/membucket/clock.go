package membucket

import (
	"sync/atomic"
	"time"
)

// instant is a point in time, as returned by [Table.now]. 0 stands for "not set".
type instant int64

func (t instant) add(d time.Duration) instant { return t + instant(d) }
func (t instant) sub(u instant) time.Duration { return time.Duration(t - u) }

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
	return newMachineClock(bootTime, func() (wall, awake time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano()), now.Sub(processStart)
	})
}

var processStart = time.Now()

// machineClock is the monotonic clock plus the time spent suspended. The monotonic clock itself stops while
// the machine is suspended.
//
// The kernel knows the time spent suspended, but a system call for each take would halve the throughput of a leased
// key. So the clock asks the kernel only if the wall clock has jumped, as it does when a machine resumes.
type machineClock struct {
	boot func() time.Duration               // a clock that also runs while the machine is suspended
	read func() (wall, awake time.Duration) // the wall clock and the monotonic one, at the same time

	bootStart, awakeStart time.Duration

	suspended  atomic.Int64 // nanoseconds suspended since the start
	wallOffset atomic.Int64 // wall - awake when suspended was last updated
}

func newMachineClock(boot func() time.Duration, read func() (wall, awake time.Duration)) *machineClock {
	c := &machineClock{boot: boot, read: read, bootStart: boot()}
	wall, awake := read()
	c.awakeStart = awake
	c.wallOffset.Store(int64(wall - awake))
	return c
}

// maxReadSkew is how far the clocks may seem to jump because they are not read at the same
// instant. A suspended machine takes longer than that to resume.
const maxReadSkew = time.Millisecond

func (c *machineClock) Now() time.Duration {
	wall, awake := c.read()
	elapsed := awake - c.awakeStart
	if jump := wall - awake - time.Duration(c.wallOffset.Load()); jump.Abs() > maxReadSkew {
		suspended := int64(c.boot() - c.bootStart - elapsed)
		for old := c.suspended.Load(); old < suspended && !c.suspended.CompareAndSwap(old, suspended); {
			old = c.suspended.Load()
		}
		c.wallOffset.Store(int64(wall - awake)) // store this last: callers that see no jump rely on c.suspended
	}
	return elapsed + time.Duration(c.suspended.Load())
}

func (c *machineClock) AfterFunc(d time.Duration, f func()) (stop func()) {
	t := time.AfterFunc(d, f)
	return func() { t.Stop() }
}
