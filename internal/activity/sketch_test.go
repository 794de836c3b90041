package activity

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
)

// TestSketchKeepsItsBounds compares a sketch with exact counts.
func TestSketchKeepsItsBounds(t *testing.T) {
	seed := testutil.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	zipf := rand.NewZipf(rnd, 1.1, 1, 20*sketchKeys)
	s := newSketch[bucketID]()
	exact := map[bucketID]float64{}
	total := 0.0
	for i := range 300_000 {
		id := bucketID{"api", fmt.Sprint(zipf.Uint64())}
		n := 1 + rnd.Uint64N(3)
		countBucket(s, id, n)
		exact[id] += float64(n)
		total += float64(n)
		if i%50_000 == 49_999 {
			s.decay()
			for id := range exact {
				exact[id] /= 2
			}
			total /= 2
		}
	}
	if len(s.keys) != sketchKeys || len(s.heap) != sketchKeys {
		t.Fatalf("the sketch has %d keys and %d counters, want %d of each", len(s.keys), len(s.heap), sketchKeys)
	}
	for id, want := range exact {
		c := s.keys[id]
		switch {
		case c == nil && want > float64(s.floor)+1:
			t.Fatalf("%v has no counter, but its count %g is above the floor %d", id, want, s.floor)
		case c == nil && want > total/sketchKeys+1:
			t.Fatalf("%v has no counter, but its count is %g of %g", id, want, total)
		case c != nil && (want > float64(c.count)+1 || want < float64(c.count-c.maxError)-1):
			t.Fatalf("%v has the count %g, but the sketch says %d with an error of at most %d", id, want, c.count, c.maxError)
		}
	}
	for range 64 {
		s.decay()
	}
	if len(s.keys)+len(s.heap) > 0 || s.floor > 0 {
		t.Errorf("%d keys and a floor of %d remain after 64 decays, want none", len(s.keys), s.floor)
	}
}
