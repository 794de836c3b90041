package fsm

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
)

func TestTheIndexBehavesLikeAMap(t *testing.T) {
	seed := testutil.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for _, spread := range []uint32{1, 1 << 8, 1 << 24} { // tags in few homes, and in many
		var x index
		have := map[uint64]bool{} // tag<<32 | value
		for step := range 20_000 {
			// It grows in the first half and shrinks in the second.
			tag := rnd.Uint32N(256) * spread
			value := rnd.Uint32N(100)
			k := uint64(tag)<<32 | uint64(value)
			switch grow := step < 10_000; {
			case !have[k] && grow:
				x.add(tag, value)
				have[k] = true
			case have[k] && (!grow || rnd.IntN(3) == 0):
				x.remove(tag, value)
				delete(have, k)
			}
			if (x.find(tag, value) >= 0) != have[k] {
				t.Fatalf("step %d: tag %d value %d: found %v, want %v", step, tag, value, !have[k], have[k])
			}
			if step%100 != 0 {
				continue
			}
			lo, hi := rnd.Uint32N(256)*spread, rnd.Uint32N(256)*spread
			if lo > hi {
				lo, hi = hi, lo
			}
			var want []uint64
			for k := range maps.Keys(have) {
				if uint32(k>>32) >= lo && uint32(k>>32) <= hi {
					want = append(want, k+1)
				}
			}
			got := x.appendRange(nil, lo, hi)
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Fatalf("step %d: range %d to %d has %d entries, want %d", step, lo, hi, len(got), len(want))
			}
		}
		if x.n != len(have) {
			t.Fatalf("the index counts %d entries, want %d", x.n, len(have))
		}
		if len(x.slots) > 8*max(x.n, minIndex) {
			t.Fatalf("got %d slots for %d entries, want at most 8 per entry", len(x.slots), x.n)
		}
	}
}
