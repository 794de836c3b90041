package promises

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func remembering(d time.Duration, limits ...api.Limit) api.Policy {
	return api.Policy{Limits: limits, RememberDenials: api.Duration(d)}
}

// hammer returns the sources of some takes of a key that has no tokens.
func (w *world) hammer(key string, takes int, opts ...client.TakeOption) (sources map[string]int) {
	sources = map[string]int{}
	for range takes {
		d := w.take(key, 1, opts...)
		testutil.Equal(w.t, "the take is allowed", d.Allowed, false)
		sources[d.Source]++
	}
	return sources
}

func TestARememberedDenialIsOneThatTheStoreWouldHaveGiven(t *testing.T) {
	forAll(t, func(w *world) {
		limits, most := w.someLimits()
		doc := remembering(10*time.Millisecond+w.upTo(9*time.Second).Truncate(time.Millisecond), limits...)
		switch w.IntN(3) {
		case 0:
			doc.Pool = []api.Limit{{Name: "pool", Rate: 3, Per: api.Duration(time.Second), Burst: 4}}
		case 1:
			doc.BlockFor = []api.Duration{api.Duration(time.Second), api.Duration(3 * time.Second)}
		}
		w.setPolicy(doc)
		other, repeated := w.Client(), 0
		for range 600 {
			key, cost := fmt.Sprint(w.IntN(2)), 1+w.Int64N(min(most, 2))
			switch step := w.IntN(100); {
			case step < 10:
				w.Advance(w.upTo(perToken(limits[w.IntN(len(limits))])) >> w.IntN(4))
			case step == 10:
				_, err := other.Take(w.t.Context(), "p", key, cost, client.MaxWait(time.Minute))
				testutil.Must(w.t, err)
			case step == 11 && doc.Pool == nil: // in a pool, that returns tokens to the other key, too
				_, err := w.c.RefundN(w.t.Context(), "p", key, cost)
				testutil.Must(w.t, err)
			case step == 12 && w.IntN(4) == 0:
				testutil.Must(w.t, w.c.Reset(w.t.Context(), "p", key))
			case step == 13:
				w.pauseKey(key, time.Second)
			default:
				d := w.take(key, cost)
				if d.Source != api.SourceRemembered {
					continue
				}
				repeated++
				x, err := other.Explain(w.t.Context(), "p", key, cost)
				testutil.Must(w.t, err)
				if d.Allowed || x.Passes || d.RetryAfter <= 0 {
					w.t.Fatalf("%+v: memory says\n%+v, and the store\n%+v", doc, d, x)
				}
			}
		}
		w.t.Logf("%d denials were repeated", repeated)
	})
}

func TestAProcessRepeatsTheFifthDenialForTheDuration(t *testing.T) {
	w := newWorld(t)
	w.setPolicy(remembering(10*time.Second, limit(bucket, 1, time.Hour)))
	w.mustPass("k", 1)
	testutil.Equal(t, "a flood", fmt.Sprint(w.hammer("k", 100)), "map[remembered:95 store:5]")
	w.Advance(4 * time.Second)
	testutil.Equal(t, "the wait", w.take("k", 1).RetryAfter, time.Hour-4*time.Second)
	w.Advance(6 * time.Second)
	testutil.Equal(t, "after the duration", fmt.Sprint(w.hammer("k", 10)), "map[remembered:9 store:1]")
	for _, option := range []client.TakeOption{
		client.Priority(), client.MaxWait(time.Second), client.RequestID("mine"),
		client.Costs(map[string]int64{"a": 1}), client.Also("p", "{k}"), client.Overdraw(),
	} {
		testutil.Equal(t, "takes with an option", fmt.Sprint(w.hammer("k", 10, option)), "map[store:10]")
	}

	testutil.Must(t, w.Client().Reset(t.Context(), "p", "k"))
	testutil.Equal(t, "after another process has reset the key", w.take("k", 1).Source, api.SourceRemembered)
	w.Advance(10 * time.Second)
	w.mustPass("k", 1)
	w.hammer("k", 10)
	testutil.Must(t, w.c.Reset(t.Context(), "p", "k"))
	w.mustPass("k", 1)
}

func TestRareDenialsAreNotRemembered(t *testing.T) {
	w := newWorld(t)
	w.setPolicy(remembering(time.Second, limit(bucket, 1, time.Hour)))
	w.mustPass("k", 1)
	for range 20 {
		w.Advance(300 * time.Millisecond)
		testutil.Equal(t, "the source", w.take("k", 1).Source, api.SourceStore)
	}
}

func TestMemoryEndsWithABlockSoThatTheNextBegins(t *testing.T) {
	w := newWorld(t)
	doc := remembering(10*time.Second, limit(bucket, 1, 5*time.Second))
	doc.BlockFor = []api.Duration{api.Duration(time.Second), api.Duration(time.Hour)}
	w.setPolicy(doc)
	w.mustPass("k", 1)
	for range 100 {
		w.hammer("k", 10)
		w.Advance(100 * time.Millisecond)
	}
}

func TestTheProcessThatLiftsABanForgetsIt(t *testing.T) {
	w := newWorld(t)
	w.setPolicy(remembering(10*time.Second, limit(bucket, 1, time.Hour)))
	_, err := w.c.Ban(t.Context(), "p", "k")
	testutil.Must(t, err)
	testutil.Equal(t, "a flood", fmt.Sprint(w.hammer("k", 10)), "map[override:5 remembered:5]")
	testutil.Must(t, w.c.LiftBan(t.Context(), "p", "k"))
	w.mustPass("k", 1)
}
