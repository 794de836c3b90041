package fsm

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/internal/wire"
)

// Each take has a new key. Buckets are full again after a second.
func TestUnusedBucketsAreDeleted(t *testing.T) {
	for _, ops := range []int{1, 50, 1000} {
		r := newRig(t)
		set := testSet("p", 1, 1, second, 5)
		const perSecond = 5000
		next := 0
		for next < 8*perSecond {
			var b wire.Batch
			for range ops {
				b.Add(take(fmt.Sprint("key", next), 1))
				next++
			}
			r.applyBatch(uint64(next)*second/perSecond, &b, set)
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
		var b wire.Batch
		for k := range 10_000 {
			b.Add(take(fmt.Sprint("key", i+k), 1))
		}
		r.applyBatch(0, &b, set)
	}
	ticks := 0
	for ; r.m.Stats().Buckets > 0; ticks++ {
		if ticks > 2*keys/sweepTick {
			t.Fatalf("after %d ticks there are %d buckets", ticks, r.m.Stats().Buckets)
		}
		r.apply(EncodeTick(second))
	}
	if st := r.m.Stats(); st.Dropped != keys || st.Sets != 0 || st.Bytes > 512<<10 {
		t.Fatalf("got %+v, want %d dropped, no sets and at most 512 KiB", st, keys)
	}
	if ticks < keys/sweepTick {
		t.Fatalf("%d ticks deleted %d buckets, too many for one tick", ticks, keys)
	}
}
