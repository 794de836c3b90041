package hashindex

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheIndexBehavesLikeAMap(t *testing.T) {
	seed := testutil.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for _, spread := range []uint32{1, 1 << 8, 1 << 24} { // tags in few homes, and in many
		var x Index
		have := map[Entry]bool{}
		for step := range 20_000 {
			// It grows in the first half and shrinks in the second.
			tag := rnd.Uint32N(256) * spread
			value := rnd.Uint32N(100)
			k := makeEntry(tag, value)
			switch grow := step < 10_000; {
			case !have[k] && grow:
				x.Add(tag, value)
				have[k] = true
			case have[k] && (!grow || rnd.IntN(3) == 0):
				x.Remove(tag, value)
				x.Shrink()
				delete(have, k)
			}
			if found := x.Find(tag, func(v uint32) bool { return v == value }); (found == k) != have[k] {
				t.Fatalf("step %d: tag %d value %d: found %v, want %v", step, tag, value, !have[k], have[k])
			}
			if step%100 != 0 {
				continue
			}
			lo, hi := rnd.Uint32N(256)*spread, rnd.Uint32N(256)*spread
			if lo > hi {
				lo, hi = hi, lo
			}
			var want []Entry
			for k := range maps.Keys(have) {
				if k.Tag() >= lo && k.Tag() <= hi {
					want = append(want, k)
				}
			}
			got := x.AppendRange(nil, lo, hi)
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Fatalf("step %d: range %d to %d has %d entries, want %d", step, lo, hi, len(got), len(want))
			}
		}
		if x.n != len(have) {
			t.Fatalf("the index counts %d entries, want %d", x.n, len(have))
		}
		if len(x.cells) > 8*max(x.n, minCells) {
			t.Fatalf("got %d cells for %d entries, want at most 8 per entry", len(x.cells), x.n)
		}
	}
}
