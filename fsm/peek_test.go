package fsm

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// A stale peek must not see a part of an entry. Each entry charges 2 tokens. The race detector
// checks the rest.
func TestStalePeeksWhileEntriesAreApplied(t *testing.T) {
	r := newRig(t)
	set := testSet("p", 1, 1, maxPer, 1_000_000)
	var pair api.Batch
	pair.Add(take("k", 1))
	pair.Add(take("k", 1))
	var done atomic.Bool
	var looking sync.WaitGroup
	for range 2 {
		looking.Add(1)
		go func() {
			defer looking.Done()
			for !done.Load() {
				res, _ := decodeReply(t, r.m.StalePeek(api.Op{Kind: api.Peek, Key: "k"}, set))
				if res[0].Limits[0].Remaining%2 != 0 {
					t.Error("a peek saw half an entry")
					return
				}
				r.m.Stats()
			}
		}()
	}
	for range 2000 {
		r.do(0, &pair, set)
	}
	done.Store(true)
	looking.Wait()
	if res := r.one(0, set, api.Op{Kind: api.Peek, Key: "k"}); res.Limits[0].Remaining != 1_000_000-4000 {
		t.Fatalf("%d left", res.Limits[0].Remaining)
	}
}

func TestAStalePeekRejectsOtherOperations(t *testing.T) {
	r := newRig(t)
	set := testSet("p", 1, 1, second, 5)
	for _, op := range []api.Op{take("k", 1), {Kind: api.Refund, Key: "k", Cost: 1}, {Kind: api.Reset, Key: "k"}, {Kind: api.Peek}} {
		if res, _ := decodeReply(t, r.m.StalePeek(op, set)); res[0].Code != api.InvalidRequest {
			t.Errorf("%v of %q: %+v", op.Kind, op.Key, res[0])
		}
	}
}
