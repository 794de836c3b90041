package membucket

import (
	"math/rand/v2"
	"testing"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// A level computed from an answer of the cluster is never fuller than the cluster's bucket, even
// one in debt. It lacks at most a token and the refill of a microsecond.
func TestALevelFromTheStoreIsNeverTooFull(t *testing.T) {
	seed := testutil.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		const million = 1_000_000
		l := wire.Limit{Rate: 1 + rng.Int64N(million), Burst: 1 + rng.Int64N(million)}
		l.PerNS = million + rng.Int64N(1000*second)
		s := newModelStore(t, wire.LimitSet{Limits: []wire.Limit{l}})
		s.level = algorithm.Level{Tokens: l.Burst - 1 - rng.Int64N(2*l.Burst+1), Fraction: rng.Uint64N(s.limit.Per)}
		full, v := s.level.Tokens*l.PerNS+int64(s.level.Fraction), s.values(1)
		var got level
		got.setTo(&l, 1, v)
		units := got.tokens*l.PerNS + int64(got.frac)
		if units > full || full-units > l.PerNS+2000*l.Rate {
			t.Fatalf("%+v: the store says %+v, which is read as %d of %d", l, v, units, full)
		}
	}
}
