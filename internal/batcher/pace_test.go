package batcher

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAFarSessionNeverGetsTooFarAheadOfAStuckBatch(t *testing.T) {
	withCluster(t, []response{{wait: 30 * time.Second}}, func(t *testing.T, f *fakeCluster) {
		f.RoundTrip = func(uint32) time.Duration { return 80 * time.Millisecond }
		var outcomes []func(time.Duration) string
		for range 2 * maxUnacked {
			outcomes = append(outcomes, f.take("k"))
			time.Sleep(10 * time.Millisecond)
		}
		synctest.Wait()
		f.mu.Lock()
		sent, acked := len(f.sent), f.acked[len(f.acked)-1]
		f.mu.Unlock()
		testutil.Equal(t, "batches", sent, maxUnacked)
		testutil.Equal(t, "acknowledged", acked, 0)
		for _, outcome := range outcomes {
			testutil.Equal(t, "outcome", outcome(time.Minute), "allowed")
		}
	})
}
