package lease

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

// stoppedClock never advances, so its timers never fire.
type stoppedClock struct{}

func (stoppedClock) Now() time.Duration                     { return 0 }
func (stoppedClock) AfterFunc(time.Duration, func()) func() { return func() {} }

func TestCloseWaitsForTheFinalSyncUntilItsDeadline(t *testing.T) {
	const timeout = time.Minute
	for _, latency := range []time.Duration{time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			d := NewDriver(stoppedClock{}, func(r *Request) {
				time.AfterFunc(latency, func() { r.End(1, io.ErrUnexpectedEOF) })
			}, nil)
			d.Put(d.Now(), "p", "k", new(softSet(10, 10)), nil).Take(d.Now(), 1)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			d.Close(ctx)
			if got, want := time.Since(began), min(latency, timeout); got != want {
				t.Errorf("Close took %v, want %v", got, want)
			}
		})
	}
}
