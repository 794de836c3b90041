package clustertime

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fakeClock is set by hand.
type fakeClock struct{ now atomic.Int64 }

func (c *fakeClock) read() int64             { return c.now.Load() }
func (c *fakeClock) advance(d time.Duration) { c.now.Add(int64(d)) }

func TestSteadyIgnoresJumps(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		steps []time.Duration // of the clock, with a reading after each
		want  time.Duration
		jumps uint64
	}{
		"small steps":                   {[]time.Duration{1, 100 * ms, 0, 5 * ms}, 105*ms + 1, 0},
		"the longest step":              {[]time.Duration{time.Second}, time.Second, 0},
		"a step that is too long":       {[]time.Duration{time.Second + 1}, 0, 1},
		"goes on after a jump":          {[]time.Duration{10 * ms, time.Hour, 10 * ms}, 20 * ms, 1},
		"goes on after a jump back":     {[]time.Duration{10 * ms, -time.Hour, 10 * ms}, 20 * ms, 1},
		"there and back":                {[]time.Duration{time.Hour, 5 * ms, -time.Hour, 5 * ms}, 10 * ms, 2},
		"back and forth":                {[]time.Duration{10 * ms, -4 * ms, 4 * ms, -4 * ms, 4 * ms}, 10 * ms, 0},
		"waits after a small step back": {[]time.Duration{10 * ms, -500 * ms, 400 * ms, 100 * ms, 7 * ms}, 17 * ms, 0},
	} {
		clock := new(fakeClock)
		clock.advance(time.Hour)
		s := NewSteadyClock(clock.read)
		var last int64
		for _, d := range c.steps {
			clock.advance(d)
			now := s.Now()
			if now < last {
				t.Errorf("%s: went back from %d to %d", name, last, now)
			}
			last = now
		}
		if got := time.Duration(s.Now()); got != c.want || s.Jumps() != c.jumps {
			t.Errorf("%s: counted %v with %d jumps, want %v with %d", name, got, s.Jumps(), c.want, c.jumps)
		}
	}
}

func TestSteadyIsNeverFasterThanItsClock(t *testing.T) {
	begin := MonotonicClock()
	s := NewSteadyClock(MonotonicClock)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			last := int64(0)
			for range 5000 {
				now := s.Now()
				if now < last {
					t.Errorf("went back from %d to %d", last, now)
				}
				last = now
			}
		})
	}
	wg.Wait()
	if got, most := s.Now(), MonotonicClock()-begin; got > most || s.Jumps() > 0 {
		t.Errorf("counted %d ns while %d passed, with %d jumps; want no more, and no jumps", got, most, s.Jumps())
	}
}

func TestSteadyLosesNoTimeWhileRunReadsTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSteadyClock(WallClock)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { s.Run(ctx) })
		time.Sleep(time.Hour)
		if got := time.Duration(s.Now()); got != time.Hour {
			t.Errorf("counted %v of an hour", got)
		}
		cancel()
		wg.Wait()
		time.Sleep(time.Hour)
		if got := time.Duration(s.Now()); got != time.Hour {
			t.Errorf("counted %v, want only the hour in which the clock was read", got)
		}
	})
}
