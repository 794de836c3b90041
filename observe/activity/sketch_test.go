package activity

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// TestTopKeepsItsBounds compares the counts of more keys than fit with exact counts.
func TestTopKeepsItsBounds(t *testing.T) {
	rnd := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	zipf := rand.NewZipf(rnd, 1.1, 1, 20*sketchKeys)
	top, exact := newTop(), map[string]counts{}
	var total counts
	for range 300_000 {
		d := api.TopKey{Key: fmt.Sprint(zipf.Uint64()), Taken: 1 + rnd.Uint64N(3)}
		if rnd.IntN(3) == 0 { // other keys are denied the most
			d = api.TopKey{Key: fmt.Sprint(20*sketchKeys - zipf.Uint64()), Denied: 1}
		}
		top.addKeys(0, 1, slices.Values([]api.TopKey{d}))
		exact[d.Key] = counts{taken: exact[d.Key][taken] + d.Taken, denied: exact[d.Key][denied] + d.Denied}
		total = counts{taken: total[taken] + d.Taken, denied: total[denied] + d.Denied}
	}
	if n := top.current.buckets.keys; n > sketchKeys {
		t.Fatalf("the sketch has %d keys, want at most %d", n, sketchKeys)
	}
	for by, kind := range map[string]int{api.TopTaken: taken, api.TopDenied: denied} {
		part, listed := top.read(0, by, anyPolicy), map[string]api.TopKey{}
		for _, k := range part.Keys {
			listed[k.Key] = k
		}
		for key, n := range exact {
			switch k, ok := listed[key]; {
			case !ok && n[kind] > min(part.Floor, total[kind]/topKeys):
				t.Fatalf("by %s: %s is missing with %d of %d, floor %d", by, key, n[kind], total[kind], part.Floor)
			case k.Taken > n[taken] || k.Denied > n[denied] || ok && n[kind] > rank(k, by)+k.ErrorBound:
				t.Fatalf("by %s: got %+v, but the true counts are %v", by, k, n)
			}
		}
	}
}
