package breaker

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
)

// shard answers probes unless it is down.
type shard struct {
	down   atomic.Bool
	probes atomic.Int64
}

var errDown = errors.New("down")

// withBreaker runs test in virtual time, with a delay of one second.
func withBreaker(t *testing.T, test func(*testing.T, *Breaker, *shard)) {
	synctest.Test(t, func(t *testing.T) {
		s, start := new(shard), time.Now()
		tasks := background.NewGroup()
		defer tasks.Close()
		b := New(tasks, Config{
			Delay: time.Second, CancelDelay: 5 * time.Second,
			Probe: func() error {
				if s.probes.Add(1); s.down.Load() {
					return errDown
				}
				return nil
			},
			Now: func() time.Duration { return time.Since(start) }, OnOpen: func(error) {}, OnClose: func() {},
		})
		time.Sleep(time.Hour) // idle time is no sign of an outage
		test(t, b, s)
	})
}

func TestImpatientCallersDoNotOpenIt(t *testing.T) {
	withBreaker(t, func(t *testing.T, b *Breaker, _ *shard) {
		for range 1000 {
			start := time.Now()
			time.Sleep(7 * time.Millisecond)
			b.RecordFailure(start, context.DeadlineExceeded)
			testutil.Equal(t, "open", b.IsOpen(), false)
		}
	})
}

func TestALongWaitOpensItUnlessAnotherCallSucceeded(t *testing.T) {
	withBreaker(t, func(t *testing.T, b *Breaker, _ *shard) {
		start := time.Now().Add(-time.Second)
		b.RecordFailure(start, errDown)
		testutil.Equal(t, "open", b.IsOpen(), true)
		b.RecordSuccess()
		b.RecordFailure(start, errDown)
		testutil.Equal(t, "open after a success", b.IsOpen(), false)
	})
}

func TestProbesFollowAnOutageWithoutCallers(t *testing.T) {
	withBreaker(t, func(t *testing.T, b *Breaker, s *shard) {
		s.down.Store(true)
		b.RecordFailure(time.Now(), errDown)
		time.Sleep(time.Minute)
		testutil.Equal(t, "open", b.IsOpen(), true)
		testutil.Equal(t, "outage", b.Outage(), time.Minute)

		s.down.Store(false)
		time.Sleep(200 * time.Millisecond)
		testutil.Equal(t, "open afterwards", b.IsOpen(), false)
		testutil.Equal(t, "outage afterwards", b.Outage(), 0)
		probes := s.probes.Load()
		time.Sleep(time.Minute)
		testutil.Equal(t, "probes", s.probes.Load(), probes)
	})
}

func TestProbesAfterACancellationOpenItLater(t *testing.T) {
	withBreaker(t, func(t *testing.T, b *Breaker, s *shard) {
		for _, want := range []time.Duration{5 * time.Second, time.Second, 5 * time.Second} {
			s.down.Store(true)
			start := time.Now()
			b.RecordCancel(start, context.Canceled, false)
			if want == time.Second {
				b.RecordFailure(start, context.DeadlineExceeded)
				b.RecordCancel(start, context.Canceled, false)
			}
			<-b.Opened()
			testutil.Equal(t, "time until it opens", time.Since(start), want)
			s.down.Store(false)
			time.Sleep(time.Second)
		}
	})
}
