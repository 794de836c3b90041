package activity

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestTopCountsStayForOneToTwoPeriods(t *testing.T) {
	top := newTop()
	wantKeys := func(at time.Duration, by string, want ...api.TopKey) {
		t.Helper()
		if got := top.read(at, by, anyPolicy).Keys; !slices.Equal(got, want) {
			t.Errorf("after %v, the keys by %s are %+v, want %+v", at, by, got, want)
		}
	}
	top.addKeys(0, 1, slices.Values([]api.TopKey{{Key: "k", Taken: 50}}))
	top.addKeys(topPeriod, 1, slices.Values([]api.TopKey{{Key: "k", Denied: 1}}))
	wantKeys(2*topPeriod-1, api.TopTaken, api.TopKey{Key: "k", Taken: 50, Denied: 1})
	wantKeys(2*topPeriod-1, api.TopDenied, api.TopKey{Key: "k", Taken: 50, Denied: 1})
	wantKeys(2*topPeriod, api.TopDenied, api.TopKey{Key: "k", Denied: 1})
	wantKeys(3*topPeriod, api.TopDenied)

	top.addKeys(3*topPeriod, 1, slices.Values([]api.TopKey{{Key: "k", Taken: 50}}))
	wantKeys(1000*topPeriod, api.TopTaken)
}

func TestACallersRateIsAnAverageOverTheTimeCovered(t *testing.T) {
	top := newTop()
	for now := time.Duration(0); now < 3*api.TopWindow; now += time.Second {
		top.addCaller(now, api.Caller{Token: "steady"}, counts{taken: 10})
		got := top.read(now+time.Second, api.TopTaken, anyPolicy).Callers[0].TakesPerSecond
		if math.Abs(got-10) > 1e-9 {
			t.Fatalf("after %v, the rate is %g, want 10", now+time.Second, got)
		}
	}
}

func TestADeniedKeyKeepsItsTakenCountWhenOtherKeysAreBusier(t *testing.T) {
	decisions := []api.TopKey{{Policy: "api", Key: "ann", Taken: 5}, {Policy: "api", Key: "ann", Denied: 1}}
	for i := range 2 * sketchKeys {
		decisions = append(decisions, api.TopKey{Policy: "api", Key: fmt.Sprint(i), Taken: 100})
	}
	top := newTop()
	top.addKeys(0, len(decisions), slices.Values(decisions))
	want := []api.TopKey{{Policy: "api", Key: "ann", Taken: 5, Denied: 1}}
	if got := top.read(0, api.TopDenied, anyPolicy).Keys; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestMergeTopAddsErrorBounds(t *testing.T) {
	parts := map[string]TopPart{
		"n1": {OneIn: 1, Floor: 5, Networks: new(TopPart), Keys: []api.TopKey{
			{Policy: "p", Key: "both", Denied: 40, ErrorBound: 5},
			{Policy: "p", Key: "one", Denied: 30, ErrorBound: 2},
		}},
		"n2": {OneIn: 4, Floor: 8, Networks: new(TopPart), Keys: []api.TopKey{
			{Policy: "p", Key: "both", Denied: 20, ErrorBound: 8},
		}},
	}
	got := MergeTop(api.TopDenied, 5, parts)
	want := fmt.Sprint([]api.TopKey{
		{Policy: "p", Key: "both", Denied: 60, ErrorBound: 13},
		{Policy: "p", Key: "one", Denied: 30, ErrorBound: 10},
	})
	if fmt.Sprint(got.Keys) != want || got.OneIn != 4 {
		t.Errorf("got %+v, want %s", got, want)
	}
}

// TestTopSamplesUnderLoad sends 16 times as many takes as a node can count, and compares the
// estimate with the true number.
func TestTopSamplesUnderLoad(t *testing.T) {
	top := newTop()
	var now time.Duration
	a, b := api.TopKey{Policy: "api", Key: "a", Taken: 1}, api.TopKey{Policy: "api", Key: "b", Taken: 1}
	batch := []api.TopKey{a, a, b, a}
	decided := 0
	runOneSecond := func() {
		for range 16 * topBudget / len(batch) {
			top.addKeys(now, len(batch), slices.Values(batch))
			decided++
			now += time.Second / (16 * topBudget / 4)
		}
	}
	runOneSecond()
	runOneSecond() // from here on it samples
	if got := top.committed.oneIn; got != 16 {
		t.Fatalf("one in %d batches is counted, want one in 16", got)
	}
	if got := top.sample(&top.fromMemory, now, 1); got != 1 {
		t.Errorf("a take from memory has the weight %d, want 1, because it has a budget of its own", got)
	}
	for range 5 {
		runOneSecond()
	}
	got := float64(top.current.buckets.byName["api"].counters[sketchKey{"a"}].seen[taken])
	want := 3 * float64(decided)
	if off := math.Abs(got-want) / want; off > 0.1 { // about 15 sigma
		t.Errorf("the estimate is %g, want %g ± 10%%", got, want)
	}
	now += time.Minute
	top.addKeys(now, len(batch), slices.Values(batch))
	if got := top.committed.oneIn; got != 1 {
		t.Errorf("after a quiet minute one in %d batches is counted, want all", got)
	}
}

func (t *top) addKeys(now time.Duration, ops int, decisions iter.Seq[api.TopKey]) {
	if weight := t.sample(&t.committed, now, ops); weight > 0 {
		for d := range decisions {
			t.addKey(d, weight)
		}
	}
}
