package fsm

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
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
				res, _ := decodeReply(t, r.m.StalePeek(peek("k"), set))
				if res[0].Limits[0].Remaining%2 != 0 {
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

func TestAStalePeekRejectsOtherOperations(t *testing.T) {
	r := newRig(t)
	set := testSet("p", 1, 1, second, 5)
	for _, op := range []wire.Op{take("k", 1), {Kind: wire.Refund, Key: "k", Cost: 1}, {Kind: wire.Reset, Key: "k"}, {Kind: wire.Peek}} {
		if res, _ := decodeReply(t, r.m.StalePeek(op, set)); res[0].Code != api.InvalidRequest {
			t.Errorf("%v of %q: got %+v, want %s", op.Kind, op.Key, res[0], api.InvalidRequest)
		}
	}
}
