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
	for range 300_000 {
		id := bucketID{"api", fmt.Sprint(zipf.Uint64())}
		n := 1 + rnd.Uint64N(3)
		countBucket(s, id, n)
		exact[id] += float64(n)
		total += float64(n)
	}
	if len(s.keys) != sketchKeys || len(s.heap) != sketchKeys {
		t.Fatalf("the sketch has %d keys and %d counters, want %d of each", len(s.keys), len(s.heap), sketchKeys)
	}
	for id, want := range exact {
		c := s.keys[id]
		switch {
		case c == nil && want > float64(s.floor):
			t.Fatalf("%v has no counter, but its count %g is above the floor %d", id, want, s.floor)
		case c == nil && want > total/sketchKeys:
			t.Fatalf("%v has no counter, but its count is %g of %g", id, want, total)
		case c != nil && (want > float64(c.count) || want < float64(c.count-c.maxError)):
			t.Fatalf("%v has the count %g, but the sketch says %d with an error of at most %d", id, want, c.count, c.maxError)
		}
	}
}
