package fsm

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// A replica must keep running if it can decode an entry.
func TestInvalidLimitsFailOnlyTheOperation(t *testing.T) {
	r := newRig(t)
	many := slices.Repeat([]int64{1, second, 1}, bucket.MaxLimits+1)
	unknown := testSet("p", 1, 1, second, 1).LimitSet
	unknown.Limits[0].Algorithm = 9
	twice := testSet("p", 1, 1, second, 1, 1, second, 1).LimitSet
	twice.Limits[1].Name = "a"
	for name, s := range map[string]*policy.Set{
		"rate 0":          testSet("p", 1, 0, second, 1),
		"rate too high":   testSet("p", 1, maxRate+1, second, 1),
		"per 0":           testSet("p", 1, 1, 0, 1),
		"per too short":   testSet("p", 1, 1, minPer-1, 1),
		"per too long":    testSet("p", 1, 1, maxPer+1, 1),
		"burst 0":         testSet("p", 1, 1, second, 0),
		"burst too high":  testSet("p", 1, 1, second, 1<<62),
		"too many limits": testSet("p", 1, many...),
		"other algorithm": policy.NewSet(unknown),
		"one name twice":  policy.NewSet(twice),
	} {
		if res := r.applyOp(0, s, take("k", 1)); res.Code != api.InvalidRequest {
			t.Errorf("%s: got %+v, want %s", name, res, api.InvalidRequest)
		}
	}
	testutil.Equal(t, "buckets", r.m.Stats().Buckets, 0)
}

func TestAnInvalidOperationFailsWithoutEffect(t *testing.T) {
	r := newRig(t)
	good := testSet("p", 1, 1, second, 5)
	for name, op := range map[string]wire.Op{
		"cost 0":          take("k", 0),
		"cost too high":   take("k", api.MaxCost+1),
		"no key":          take("", 1),
		"key too long":    take(strings.Repeat("k", 513), 1),
		"id too long":     {Kind: wire.Take, Key: "k", Cost: 1, RequestID: strings.Repeat("i", 65)},
		"an id on a peek": {Kind: wire.Peek, Key: "k", RequestID: "i"},
	} {
		if res := r.applyOp(0, good, op); res.Code != api.InvalidRequest {
			t.Errorf("%s: got %+v, want %s", name, res, api.InvalidRequest)
		}
	}
	testutil.Equal(t, "stale peek without a key", stalePeek(r.m, good, "").Code, api.InvalidRequest)
	testutil.Equal(t, "buckets", r.m.Stats().Buckets, 0)
}

// TestATakeAllocatesNothing checks that large entries allocate as little as small ones.
func TestATakeAllocatesNothing(t *testing.T) {
	allocs := func(ops int) float64 {
		w := newWorkload(t, 1000, ops, 1)
		return testing.AllocsPerRun(50, func() { w.apply(w.entries[0]) })
	}
	few, many := allocs(10), allocs(100)
	if few != many || few > 4 {
		t.Fatalf("an entry of 10 takes allocates %v times, one of 100 %v times; want the same, at most 4", few, many)
	}
	// Many batches don't allocate more, because their replies share one buffer.
	if batches := allocs(10_000); batches > few+1 {
		t.Fatalf("an entry of 100 batches allocates %v times, want at most %v", batches, few+1)
	}
}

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
