package poll

import (
	"context"
	"testing"
	"time"
)

// A call may take longer than the interval, so that the next tick is due when ctx ends.
func TestPollStopsWhenItsContextEnds(t *testing.T) {
	for range 50 {
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		err := Until(ctx, time.Microsecond, func() bool {
			calls++
			cancel()
			time.Sleep(100 * time.Microsecond)
			return false
		})
		if err == nil || calls != 1 {
			t.Fatalf("got %d calls and error %v, want 1 call and the context's error", calls, err)
		}
	}
}
