package membucket

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// A local bucket never admits more than burst and rate allow. Under constant demand, it
// admits not much less, unless the bucket is tiny.
func TestALocalBucketIsExact(t *testing.T) {
	seed := testutil.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 50 {
		rate, per, burst := 1+rng.Int64N(1000), 1+rng.Int64N(10*second), 1+rng.Int64N(1000)
		set := &wire.LimitSet{Limits: []wire.Limit{{Rate: rate, PerNS: per, Burst: burst}}}
		b := newBucket(wire.FromSoft, new(fastPath), newBucketState(set, nil), 1)
		m := meter{limit: set.Limits[0]}
		now, denied := instant(1), 0
		for range 5000 {
			now = now.add(time.Duration(rng.Int64N(2*per/rate + 1)))
			cost := 1 + rng.Int64N(min(3, burst))
			d := b.take(now, cost)
			if d.Verdict == Allowed {
				m.admit(int64(now), cost)
				continue
			}
			denied++
			// The same take succeeds after RetryAfter.
			if rng.IntN(10) == 0 {
				now = now.add(d.RetryAfter.Duration())
				d = b.take(now, cost)
				if d.Verdict != Allowed {
					t.Fatalf("rate %d per %d, burst %d: denied again after RetryAfter: %+v", rate, per, burst, d)
				}
				m.admit(int64(now), cost)
			}
		}
		if m.excess > 0 {
			t.Fatalf("rate %d per %d, burst %d: %d over the limit", rate, per, burst, m.excess)
		}
		if denied > 0 && burst > 50 && float64(m.total) < 0.9*float64(rate)*(float64(now)/float64(per)) {
			t.Errorf("rate %d per %d, burst %d: only %d passed; want 90%% of the rate", rate, per, burst, m.total)
		}
	}
}

// A local window begins with the first take, or ends when the cluster says.
func TestALocalWindowFollowsTheFirstTakeOrTheStore(t *testing.T) {
	set := &wire.LimitSet{Limits: []wire.Limit{{Algorithm: wire.FixedWindow, Rate: 10, PerNS: second, Burst: 10}}}
	b := newBucket(wire.FromSoft, new(fastPath), newBucketState(set, nil), 1)
	takeAll := func(now instant) (n int64) {
		for b.take(now, 1).Verdict == Allowed {
			n++
		}
		return n
	}
	updateFromCluster := func(now instant, v wire.LimitValues) {
		state := newBucketState(set, nil)
		state.Values = []wire.LimitValues{v}
		b.flushSpent(now)
		b.update(now, now, state)
	}
	const start = 5 * second
	for _, step := range []struct {
		at    instant
		want  int64
		store *wire.LimitValues
	}{
		{at: start, want: 10},
		{at: start + second - 1, want: 0},
		{at: start + second, want: 10},
		{at: start + 5*second + second/2, want: 10},
		{at: start + 6*second, want: 10}, // the windows still begin at the same times
		// In the cluster, the window ends in 300 ms and has 4 tokens left.
		{at: start + 6*second + 1, store: &wire.LimitValues{Remaining: 4, ResetAfterUS: 300_000}, want: 4},
		{at: start + 6*second + 300_000_000, want: 0},
		{at: start + 6*second + 300_000_001, want: 10},
		// The cluster's bucket is in debt, and has a token again in 1.5 seconds.
		{at: start + 10*second, store: &wire.LimitValues{RetryAfterUS: 1_500_000, ResetAfterUS: 2_500_000}, want: 0},
		{at: start + 11*second + second/2, want: 1},
		{at: start + 12*second + second/2, want: 10},
	} {
		if step.store != nil {
			updateFromCluster(step.at, *step.store)
		}
		if n := takeAll(step.at); n != step.want {
			t.Errorf("at %v: %d pass, want %d", step.at, n, step.want)
		}
	}
}
