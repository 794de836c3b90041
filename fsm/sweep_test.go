package fsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Each take has a new key. Buckets are full again after a second.
func TestUnusedBucketsAreDeleted(t *testing.T) {
	for _, ops := range []int{1, 50, 1000} {
		r := newRig(t)
		set := testSet("p", 1, 1, second, 5)
		const perSecond = 5000
		for next := 0; next < 8*perSecond; next += ops {
			b := takesOf(ops, 1, func(i int) string { return fmt.Sprint("key", next+i) })
			r.applyBatch(uint64(next+ops)*second/perSecond, b, set)
		}
		if n := r.m.Stats().Buckets; n < perSecond || n > perSecond*3/2 {
			t.Errorf("in entries of %d: %d buckets, but only %d are in use", ops, n, perSecond)
		}
	}
}

func TestTicksDeleteAllBucketsOfAnIdleShard(t *testing.T) {
	r := newRig(t)
	set := testSet("p", 1, 1, second, 5)
	const keys = 50_000
	for i := 0; i < keys; i += 10_000 {
		r.applyBatch(0, takesOf(10_000, 1, func(k int) string { return fmt.Sprint("key", i+k) }), set)
	}
	ticks := 0
	for ; r.m.Stats().Buckets > 0; ticks++ {
		if ticks > 2*keys/SweepPerTick {
			t.Fatalf("after %d ticks there are %d buckets", ticks, r.m.Stats().Buckets)
		}
		r.apply(EncodeTick(second))
	}
	if st := r.m.Stats(); st.Swept != keys || st.Sets != 0 || st.TableBytes > 512<<10 {
		t.Fatalf("got %+v, want %d dropped, no sets and at most 512 KiB", st, keys)
	}
	if ticks < keys/SweepPerTick {
		t.Fatalf("%d ticks deleted %d buckets, too many for one tick", ticks, keys)
	}
}

func TestAFullBucketStaysForASecondUnlessItsRoomIsNeeded(t *testing.T) {
	for maxKeys, want := range map[int64]int{0: 1, 100: 0} {
		r := newRig(t)
		set := testSet("p", 1, 1000, second, 5).LimitSet
		set.MaxKeys = maxKeys
		r.applyOp(0, policy.NewSet(set), take("k", 1))
		r.apply(EncodeTick(store.SweepGrace - 1))
		testutil.Equal(t, fmt.Sprint("buckets with max_keys ", maxKeys), r.m.Stats().Buckets, want)
		r.apply(EncodeTick(store.SweepGrace))
		testutil.Equal(t, "buckets after the grace", r.m.Stats().Buckets, 0)
	}
}
