package clustertime

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
)

// Clock reads a clock, in nanoseconds since some fixed moment.
type Clock func() int64

// MonotonicClock reads the machine's monotonic clock. It may stand still while the
// machine is suspended, which is fine: [SteadyClock] would ignore that time anyway.
func MonotonicClock() int64 { return int64(time.Since(processStart)) }

var processStart = time.Now()

// WallClock is the machine's time of day, in nanoseconds since 1970.
func WallClock() int64 { return time.Now().UnixNano() }

const (
	// maxStep is the longest gap between two readings that counts as elapsed time. If a gap is longer,
	// either the clock jumped or the process did not run.
	maxStep = int64(time.Second)

	// readEvery is a tenth of maxStep, so that a busy machine does not look like a jump.
	readEvery = 100 * time.Millisecond
)

// SteadyClock measures time with a [Clock] and ignores its jumps. It adds up the steps between
// readings, except those longer than a second. So the clock must be read often, which
// [SteadyClock.Run] does. If the clock goes back by less than a second, time stands still until
// the clock has caught up.
//
// Even a monotonic clock can jump, for example when a virtual machine moves to another
// host. The process can't tell this from a pause, so a pause doesn't count either. Buckets
// then fill later, but never too early. A jump forward by less than a second does count.
//
// A SteadyClock is safe for concurrent use.
type SteadyClock struct {
	clock Clock

	mu          sync.Mutex // also held while the clock is read, so that readings keep their order
	lastReading int64      // time has been counted up to this reading
	elapsed     int64      // the time measured so far
	jumps       uint64     // steps of more than maxStep, in either direction
}

// NewSteadyClock returns a SteadyClock that starts at 0.
func NewSteadyClock(c Clock) *SteadyClock {
	return &SteadyClock{clock: c, lastReading: c()}
}

// Now returns the nanoseconds measured since the SteadyClock was made. It never goes back.
func (s *SteadyClock) Now() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.clock()
	switch step := now - s.lastReading; {
	case step > maxStep, step < -maxStep:
		s.jumps++
		s.lastReading = now
	case step > 0:
		s.elapsed += step
		s.lastReading = now
	}
	return s.elapsed
}

// Jumps returns how many jumps of the clock were ignored.
func (s *SteadyClock) Jumps() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.jumps
}

// Run reads the clock ten times a second until ctx ends.
func (s *SteadyClock) Run(ctx context.Context) {
	poll.Every(ctx, readEvery, func(context.Context) { s.Now() })
}
