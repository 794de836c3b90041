package promises

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The store's clock starts at midnight on January 1.

func TestAKeyIsNotLockedOutWhenItsOverrideEnds(t *testing.T) {
	for _, tt := range []struct {
		algorithm       string
		per, retry, end time.Duration // the last two count from the end of the override
	}{
		{fixed, day, 23 * time.Hour, 23 * time.Hour},
		{fixed, time.Duration(api.Month), 31*day - time.Hour, 31*day - time.Hour},
		{sliding, day, 23 * time.Hour, 23 * time.Hour},
		{bucket, day, day + 28800*time.Millisecond, 2*day - 57600*time.Millisecond}, // it has 2/3 of a token
	} {
		w := newWorld(t)
		w.setLimits(limit(tt.algorithm, 1000, tt.per))
		w.override("k", time.Hour, limit(tt.algorithm, 100_000, tt.per))
		w.mustPass("k", 90_000)
		w.Advance(time.Hour)
		testutil.Equal(t, tt.algorithm+": the wait", w.take("k", 1).RetryAfter, tt.retry)
		w.Advance(tt.end)
		w.mustPass("k", 1000)
		testutil.Equal(t, tt.algorithm+": one more passes", w.take("k", 1).Allowed, false)
	}
}

func TestOnlyACommitCarriesAnExcessIntoTheNextWindow(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(fixed, 100, day))
	r, err := w.c.Reserve(t.Context(), "p", "commit", 10)
	testutil.Must(t, err)
	_, err = r.Commit(t.Context(), 130)
	testutil.Must(t, err)
	w.take("overdraw", 130, client.Overdraw())
	w.mustPass("edit", 100)
	w.setLimits(limit(fixed, 70, day))
	w.Advance(day)
	for key, want := range map[string]int64{"commit": 40, "overdraw": 70, "edit": 70} {
		testutil.Equal(t, "tokens after the "+key, w.peek(key).Remaining, want)
	}
}

func TestASlidingWindowOfOneCountsATakeForExactlyItsPeriod(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(sliding, 1, 10*time.Second))
	for range 20 {
		w.mustPass("k", 1)
		testutil.Equal(t, "the wait", w.take("k", 1).RetryAfter, 10*time.Second)
		w.Advance(11 * time.Second)
	}
	w.setLimits(limit(sliding, 1, day))
	w.mustPass("k", 1)
	testutil.Equal(t, "the wait", w.take("k", 1).RetryAfter, day)
}

func TestAMonthBeginsOnceWhereTheClockRepeatsMidnight(t *testing.T) {
	midnight := time.Date(2026, 11, 1, 4, 0, 0, 0, time.UTC)
	w := newWorld(t, rltest.At(midnight))
	w.setPolicy(api.Policy{TimeZone: "America/Havana", Limits: []api.Limit{limit(fixed, 100, time.Duration(api.Month))}})
	w.mustPass("k", 100)
	w.Advance(90 * time.Minute)
	testutil.Equal(t, "the wait", w.take("k", 1).RetryAfter, 30*day-30*time.Minute)
}

func TestAnIdleKeyGetsTheNewRateFromTheEditOn(t *testing.T) {
	for _, algorithm := range algorithms {
		w := newWorld(t)
		w.setLimits(limit(algorithm, 1, day))
		w.mustPass("k", 1)
		w.setLimits(limit(algorithm, 1, time.Second))
		w.Advance(3 * time.Second)
		w.mustPass("k", 1)
		w.setLimits(limit(algorithm, 1, day))
		w.Advance(3 * time.Second)
		testutil.Equal(t, algorithm+": a take after the edit back passes", w.take("k", 1).Allowed, false)
	}
}

func TestAnEditRefillsAnIdlePool(t *testing.T) {
	w := newWorld(t)
	pooled := func(per time.Duration) api.Policy {
		return api.Policy{Limits: []api.Limit{limit(bucket, 1, time.Millisecond)}, Pool: []api.Limit{{Rate: 1, Per: api.Duration(per)}}}
	}
	w.setPolicy(pooled(day))
	w.mustPass("k", 1)
	w.Advance(time.Second) // the key's own bucket is gone
	w.setPolicy(pooled(time.Second))
	w.Advance(time.Second)
	w.mustPass("other", 1)
}

func TestALimitThatGetsItsNameBackHasItsCounts(t *testing.T) {
	w := newWorld(t)
	l, renamed := limit(fixed, 10, day), limit(fixed, 20, day)
	renamed.Name = "typo"
	w.setLimits(l)
	w.mustPass("k", 4)
	w.setLimits(renamed)
	testutil.Equal(t, "tokens under the new name", w.peek("k").Remaining, 20)
	w.setLimits(l)
	testutil.Equal(t, "tokens under the old name", w.peek("k").Remaining, 6)
}

// A policy has the clock changes of the twenty years after it was applied.
func TestApplyingAPolicyInAnotherYearKeepsItsWindow(t *testing.T) {
	w := newWorld(t, rltest.At(time.Date(2026, 12, 31, 23, 59, 0, 0, time.UTC)))
	p := api.Policy{TimeZone: "America/New_York", Limits: []api.Limit{limit(fixed, 10, day)}}
	w.setPolicy(p)
	r, err := w.c.Reserve(t.Context(), "p", "k", 4, client.TTL(time.Hour))
	testutil.Must(t, err)
	w.Advance(2 * time.Minute)
	w.setPolicy(p)
	_, err = r.Cancel(t.Context())
	testutil.Must(t, err)
	testutil.Equal(t, "tokens", w.peek("k").Remaining, 10)
}

func TestATakeThatWaitsKeepsItsWindowThroughAnEdit(t *testing.T) {
	for _, rate := range []int64{5, 11, 20, 1000} {
		w := newWorld(t)
		w.setLimits(limit(fixed, 10, time.Minute))
		w.mustPass("k", 10)
		testutil.Equal(t, "the wait", w.take("k", 10, client.MaxWait(time.Hour)).Wait, time.Minute)
		testutil.Equal(t, "the second wait", w.take("k", 4, client.MaxWait(time.Hour)).Wait, 2*time.Minute)
		w.setLimits(limit(fixed, rate, time.Minute))
		w.Advance(2 * time.Minute)
		testutil.Equal(t, "tokens left for others", w.peek("k").Remaining, rate-4)
	}
}

func TestTwoEditsLeaveADebtOfAtMostOneBurst(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(bucket, 40, time.Minute))
	w.mustPass("k", 40)
	for _, burst := range []int64{10, 5} {
		w.setLimits(api.Limit{Name: "a", Rate: 5, Per: api.Duration(time.Hour), Burst: burst})
	}
	testutil.Equal(t, "the wait", w.take("k", 1).RetryAfter, 72*time.Minute)
}

func TestAReservationGetsItsRestBackAfterAnyEdit(t *testing.T) {
	for _, from := range algorithms {
		for _, to := range algorithms {
			w := newWorld(t)
			w.setLimits(limit(from, 100, time.Hour))
			r, err := w.c.Reserve(t.Context(), "p", "k", 50)
			testutil.Must(t, err)
			w.setLimits(limit(to, 100, day))
			_, err = r.Commit(t.Context(), 10)
			testutil.Must(t, err)
			testutil.Equal(t, "tokens after "+from+" became "+to, w.peek("k").Remaining, 90)
		}
	}
}

func TestAnOverrideEndsInTheMiddleOfAnAdvance(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(fixed, 10, time.Hour))
	w.override("k", 10*time.Minute, limit(fixed, 10, day))
	w.mustPass("k", 10)
	w.Advance(5 * time.Hour)
	w.mustPass("k", 10)
}

func TestSoftTakesDoNotCountInTheNextWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.setPolicy(api.Policy{Mode: api.ModeSoft, Limits: []api.Limit{limit(fixed, 100, day)}})
		w.Advance(day - time.Millisecond)
		var last client.Decision
		for range 90 {
			last = w.take("k", 1)
		}
		testutil.Equal(t, "who decided", last.Source, api.SourceSoft)
		for range 3 {
			w.Advance(time.Second)
			synctest.Wait() // for the syncs
		}
		testutil.Equal(t, "tokens in the new window", w.peek("k").Remaining, 100)
	})
}

// The cluster counts soft takes from their sync on, so this caller, who uses 91% of the rate, meets the limit.
func TestASoftSlidingWindowSaysWhenItsTokensComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.setPolicy(api.Policy{Mode: api.ModeSoft, Limits: []api.Limit{limit(sliding, 100, 10*time.Second)}})
		fromMemory := 0
		for range 400 {
			d := w.take("k", 1)
			if d.Source == api.SourceSoft {
				fromMemory++
			}
			if d.RetryAfter > 2*time.Second {
				t.Fatalf("the wait is %v, although the oldest takes are about to leave the window", d.RetryAfter)
			}
			if !d.Allowed {
				w.Advance(d.RetryAfter)
				w.mustPass("k", 1)
			}
			w.Advance(110 * time.Millisecond)
			synctest.Wait() // for the syncs
		}
		if fromMemory < 200 {
			t.Errorf("only %d takes were decided from memory", fromMemory)
		}
	})
}

// Headers round the end of a fixed window to the nearest second, which would be too early for this one.
func TestAClientTellsAFirstUseWindowFromAFixedOne(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(firstUse, 45, 5*time.Hour))
	testutil.Equal(t, "it is fixed", w.take("k", 1).IsFixed, false)
}
