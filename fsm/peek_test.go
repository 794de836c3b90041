package fsm

import (
	"sync"
	"sync/atomic"
	"testing"
)

// Each entry charges 2 tokens, so an odd number is never left. The race detector
// checks the rest.
func TestAStalePeekNeverSeesHalfAnEntry(t *testing.T) {
	r := newRig(t)
	set := testSet("p", 1, 1, maxPer, 1_000_000)
	pair := batchOf(take("k", 1), take("k", 1))
	var done atomic.Bool
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for !done.Load() {
				if stalePeek(r.m, set, "k").Limits[0].Remaining%2 != 0 {
					t.Error("a peek saw half an entry")
					return
				}
				r.m.Stats()
			}
		})
	}
	for range 2000 {
		r.applyBatch(0, pair, set)
	}
	done.Store(true)
	readers.Wait()
	if res := r.applyOp(0, set, peek("k")); res.Limits[0].Remaining != 1_000_000-4000 {
		t.Fatalf("got %d tokens left, want 996000", res.Limits[0].Remaining)
	}
}
