package promises

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const (
	bucket   = api.AlgorithmTokenBucket
	fixed    = api.AlgorithmFixedWindow
	firstUse = api.AlgorithmFirstUseWindow
	sliding  = api.AlgorithmSlidingWindow

	day = 24 * time.Hour
)

var algorithms = []string{bucket, fixed, sliding, firstUse}

// world is a store with one policy, named p.
type world struct {
	*rltest.Store
	*rand.Rand          // only in properties
	algorithms []string // of random limits
	t          *testing.T
	c          *client.Client
}

func newWorld(t *testing.T, opts ...rltest.Option) *world {
	s := rltest.New(t, "", opts...)
	return &world{Store: s, t: t, c: s.Client()}
}

// forAll runs a property in many random worlds.
func forAll(t *testing.T, property func(*world)) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	rounds := testutil.SoakRounds(20, 60)
	for round := range rounds * 3 / 2 {
		w := newWorld(t)
		w.algorithms = []string{bucket, fixed, sliding}
		if round >= rounds {
			w.algorithms = append(w.algorithms, firstUse, firstUse, firstUse)
		}
		w.Rand = rng
		w.Advance(w.upTo(day))
		property(w)
		w.Close()
		if t.Failed() {
			return
		}
	}
}

func limit(algorithm string, rate int64, per time.Duration) api.Limit {
	return api.Limit{Name: "a", Algorithm: algorithm, Rate: rate, Per: api.Duration(per)}
}

func (w *world) anyAlgorithm() string { return w.algorithms[w.IntN(len(w.algorithms))] }

// anyLimit returns a limit whose rate is tiny, small or large.
func (w *world) anyLimit() api.Limit {
	pers := []time.Duration{time.Second, 10 * time.Second, time.Minute, time.Hour, day}
	rate := 1 + w.Int64N([]int64{2, 12, 60, 100_000}[w.IntN(4)])
	l := limit(w.anyAlgorithm(), rate, pers[w.IntN(len(pers))])
	if l.Algorithm == bucket {
		l.Burst = 1 + w.Int64N(2*rate)
	}
	return l
}

// capacity returns the most that a limit allows at once.
func capacity(l api.Limit) int64 {
	if l.Burst != 0 {
		return l.Burst
	}
	return l.Rate
}

// perToken returns the time in which a limit allows one token, rounded up.
func perToken(l api.Limit) time.Duration { return time.Duration((int64(l.Per) + l.Rate - 1) / l.Rate) }

// anyCost returns a cost of up to most that is usually small.
func (w *world) anyCost(most int64) int64 { return 1 + w.Int64N(most)>>(2*w.IntN(4)) }

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.Int64N(int64(d) + 1)) }

func (w *world) setLimits(limits ...api.Limit) { w.setPolicy(api.Policy{Limits: limits}) }

func (w *world) setPolicy(p api.Policy) {
	w.t.Helper()
	p.Name = "p"
	_, err := w.c.PutPolicy(w.t.Context(), p, client.Force())
	testutil.Must(w.t, err)
}

// override sets an override. If ttl is 0, it doesn't end.
func (w *world) override(key string, ttl time.Duration, l api.Limit) {
	w.t.Helper()
	_, err := w.c.PutOverride(w.t.Context(), "p", api.Override{Key: key, TTL: api.Duration(ttl), Limits: []api.Limit{l}},
		client.Force())
	testutil.Must(w.t, err)
}

// change gives the keys that begin with k a new limit: by an edit, by an override, or by the end of an override.
func (w *world) change(to api.Limit) {
	w.t.Helper()
	overrides, err := w.c.Overrides(w.t.Context(), "p")
	testutil.Must(w.t, err)
	if w.IntN(2) == 0 {
		w.override("k*", 0, to)
		return
	}
	w.setLimits(to)
	if len(overrides) > 0 {
		testutil.Must(w.t, w.c.DeleteOverride(w.t.Context(), "p", "k*"))
	}
}

func (w *world) take(key string, cost int64, opts ...client.TakeOption) client.Decision {
	w.t.Helper()
	d, err := w.c.Take(w.t.Context(), "p", key, cost, opts...)
	testutil.Must(w.t, err)
	return d
}

func (w *world) mustPass(key string, cost int64) {
	w.t.Helper()
	if d := w.take(key, cost); !d.Allowed {
		w.t.Fatalf("a take of %d at %v is denied: %+v", cost, w.Now(), d.State)
	}
}

func (w *world) peek(key string) client.State {
	w.t.Helper()
	s, err := w.c.Peek(w.t.Context(), "p", key)
	testutil.Must(w.t, err)
	return s
}

// use takes random amounts from each key for a while. All keys get the same takes.
func (w *world) use(l api.Limit, keys ...string) {
	for range 1 + w.IntN(15) {
		w.Advance(w.upTo(time.Duration(l.Per) / 8))
		cost := w.anyCost(capacity(l))
		for _, key := range keys {
			w.take(key, cost)
		}
	}
}
