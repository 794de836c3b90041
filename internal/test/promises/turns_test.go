package promises

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// someLimits returns up to three limits with small rates, so that each of them makes takes wait, and the largest cost that they allow.
func (w *world) someLimits() (limits []api.Limit, most int64) {
	most = 4
	for i := range 1 + w.IntN(3) {
		l := limit(w.anyAlgorithm(), 1+w.Int64N(20), []time.Duration{time.Second, 10 * time.Second, time.Minute}[w.IntN(3)])
		if l.Name = fmt.Sprint("l", i); l.Algorithm == bucket {
			l.Burst = 1 + w.Int64N(2*l.Rate)>>(3*w.IntN(2))
		}
		limits, most = append(limits, l), min(most, capacity(l))
	}
	return limits, most
}

// waiter is an allowed take, and when it goes ahead.
type waiter struct {
	taken
	client.Decision
}

func (w *world) wait(key string, cost int64, opts ...client.TakeOption) waiter {
	w.t.Helper()
	d := w.take(key, cost, append(opts, client.MaxWait(day))...)
	if !d.Allowed {
		w.t.Fatalf("a take of %d that may wait for a day is denied: %+v", cost, d.State)
	}
	return waiter{taken{w.Now().Add(d.Wait), cost}, d}
}

func (w *world) abandon(take waiter) {
	w.t.Helper()
	testutil.Must(w.t, w.c.Refund(w.t.Context(), take.Decision))
}

func (w *world) pauseKey(key string, d time.Duration) {
	w.t.Helper()
	testutil.Must(w.t, w.c.Pause(w.t.Context(), "p", key, d))
}

// checkLimits checks that takes obey all limits at the times when they go ahead.
func (w *world) checkLimits(limits []api.Limit, takes []waiter) {
	w.t.Helper()
	slices.SortStableFunc(takes, func(a, b waiter) int { return a.at.Compare(b.at) })
	var history []taken
	for _, take := range takes {
		for _, l := range limits {
			if l.Algorithm == firstUse {
				continue
			}
			if most := room(l, history, take.at.Add(2*time.Microsecond)); take.cost > most { // waits are rounded up
				w.t.Fatalf("%+v: a take of %d goes ahead at %v, but %s allows only %d after %v",
					limits, take.cost, take.at, l.Name, most, history[max(0, len(history)-30):])
			}
		}
		history = append(history, take.taken)
	}
	for _, l := range limits {
		if l.Algorithm == firstUse && !fitsIntoWindows(l, history) {
			w.t.Fatalf("%+v: no windows of %s allow %v", limits, l.Name, history)
		}
	}
}

// fitsIntoWindows reports whether some windows that don't overlap allow a history. That doesn't show where they have
// begun, because a take is charged before its wait.
func fitsIntoWindows(l api.Limit, history []taken) bool {
	per := time.Duration(l.Per) - 2*time.Microsecond // waits are rounded up
	ends := map[int]time.Time{0: {}}                 // the earliest end of windows that have exactly so many takes
	for i, first := range history {
		free, ok := ends[i]
		for j, tokens := i, int64(0); ok && j < len(history); j++ {
			tokens += history[j].cost
			end := slices.MaxFunc([]time.Time{free.Add(per), history[j].at.Add(1)}, time.Time.Compare)
			if tokens > l.Rate || end.Sub(first.at) > per {
				break
			}
			if known, isKnown := ends[j+1]; !isKnown || end.Before(known) {
				ends[j+1] = end
			}
		}
	}
	_, fits := ends[len(history)]
	return fits
}

func TestTheTimesAtWhichTakesGoAheadObeyEveryLimit(t *testing.T) {
	forAll(t, func(w *world) {
		w.Advance(w.Now().Truncate(time.Second).Add(time.Second).Sub(w.Now()))
		limits, most := w.someLimits()
		doc := api.Policy{Limits: limits}
		if w.IntN(4) == 0 {
			doc.Pool = []api.Limit{{Name: "pool", Rate: 3, Per: api.Duration(time.Second), Burst: 4}}
		}
		w.setPolicy(doc)
		var takes []waiter
		var pausedUntil time.Time
		for range 200 {
			isWaiting := func(take waiter) bool { return take.at.After(w.Now()) }
			switch i, step := w.IntN(len(takes)+1), w.IntN(20); {
			case step < 3:
				w.Advance(w.upTo(3 * perToken(limits[w.IntN(len(limits))])).Truncate(time.Millisecond))
			case step < 9 && i < len(takes) && isWaiting(takes[i]):
				w.abandon(takes[i])
				takes = slices.Delete(takes, i, i+1)
			case step == 9 && w.IntN(3) == 0:
				length := w.upTo(time.Minute).Truncate(time.Millisecond) + time.Millisecond
				w.pauseKey("k", length)
				pausedUntil = slices.MaxFunc([]time.Time{pausedUntil, w.Now().Add(length)}, time.Time.Compare)
			case step == 10:
				if d := w.take("k", 1); d.Allowed {
					takes = append(takes, waiter{taken{w.Now(), 1}, d})
					testutil.Equal(w.t, "a take passes during the pause", w.Now().Before(pausedUntil), false)
				}
			case step > 10:
				takes = append(takes, w.wait("k", w.anyCost(most)))
				testutil.Equal(w.t, "a turn is during the pause", takes[len(takes)-1].at.Before(pausedUntil), false)
			}
		}
		w.checkLimits(limits, takes)
	})
}

func TestAbandonedTurnsLeaveNoTrace(t *testing.T) {
	forAll(t, func(w *world) {
		limits, most := w.someLimits()
		if l := &limits[0]; l.Algorithm == fixed && w.IntN(2) == 0 {
			l.Keep = 1
		}
		w.setLimits(limits...)
		w.use(api.Limit{Rate: most, Per: api.Duration(time.Second)}, "k", "twin")
		w.pauseKey("k", w.upTo(3*time.Minute)+time.Millisecond) // so that all takes wait
		var takes []waiter
		counts := []int{1, 5, 40, 400}
		if len(limits) > 2 && !slices.ContainsFunc(limits, func(l api.Limit) bool { return l.Algorithm != sliding }) {
			counts = counts[:3] // three long logs don't fit into a record, so their groups are merged
		}
		for range counts[w.IntN(len(counts))] {
			takes = append(takes, w.wait("k", w.anyCost(most)))
		}
		w.Shuffle(len(takes), func(i, j int) { takes[i], takes[j] = takes[j], takes[i] })
		hasReceipts := limits[0].Keep > 0 || w.IntN(3) > 0
		for _, take := range takes {
			if !hasReceipts {
				take.Receipt = ""
			}
			w.abandon(take)
		}
		testutil.Must(w.t, w.c.Unblock(w.t.Context(), "p", "k"))
		for i, want := range w.peek("twin").Limits {
			got := w.peek("k").Limits[i]
			if got.Remaining != want.Remaining || (got.ResetAfter-want.ResetAfter).Abs() > time.Microsecond {
				w.t.Fatalf("%+v: after %d abandoned turns, a limit is\n%+v, but without them\n%+v", limits, len(takes), got, want)
			}
		}
	})
}

func TestTheNextTakeGetsAnAbandonedTurn(t *testing.T) {
	forAll(t, func(w *world) {
		limits, _ := w.someLimits()
		w.setLimits(limits...)
		var takes []waiter
		for range 100 {
			takes = append(takes, w.wait("k", 1))
		}
		last := takes[len(takes)-1].at
		for range 20 {
			if i := w.IntN(len(takes)); takes[i].Wait > 0 {
				w.abandon(takes[i])
				if takes[i] = w.wait("k", 1); takes[i].at.After(last.Add(time.Microsecond)) {
					w.t.Fatalf("%+v: a take waits until %v, although the queue until %v has a free turn", limits, takes[i].at, last)
				}
			}
		}
		w.checkLimits(limits, takes)
	})
}

func TestJobsThatWaitForTheNextHourStartAtTheRate(t *testing.T) {
	w := newWorld(t)
	hourly := limit(fixed, 50, time.Hour)
	hourly.Name = "hourly"
	limits := []api.Limit{{Name: "a", Algorithm: bucket, Rate: 5, Per: api.Duration(time.Second), Burst: 5}, hourly}
	w.setLimits(limits...)
	var jobs []waiter
	for range 100 {
		jobs = append(jobs, w.wait("k", 1))
	}
	w.checkLimits(limits, jobs)
	testutil.Equal(t, "the time that the second hour's jobs need", jobs[99].at.Sub(jobs[50].at), 9*time.Second)
}

func TestATurnThatIsRefundedLateDoesNotDoubleTheLastOne(t *testing.T) {
	w := newWorld(t)
	w.setLimits(api.Limit{Rate: 1, Per: api.Duration(time.Second), Burst: 1})
	takes := []waiter{w.wait("k", 1), w.wait("k", 1), w.wait("k", 1)}
	w.Advance(1500 * time.Millisecond)
	w.abandon(takes[1])
	testutil.Equal(t, "the time after the last turn", w.wait("k", 1).at.Sub(takes[2].at), time.Second)
}

func TestAKeyObeysItsOwnRateAfterWaitingForAFurtherBudget(t *testing.T) {
	w := newWorld(t)
	own := api.Limit{Name: "a", Algorithm: bucket, Rate: 1, Per: api.Duration(time.Second), Burst: 1}
	w.setLimits(own)
	w.override("{t}team", 0, limit(bucket, 100, time.Second))
	w.pauseKey("{t}team", time.Minute)
	var takes []waiter
	for range 5 {
		takes = append(takes, w.wait("{t}ann", 1, client.Also("p", "{t}team")))
	}
	w.checkLimits([]api.Limit{own}, takes)
	testutil.Equal(t, "the first wait", takes[0].Wait, time.Minute)

	for _, take := range takes {
		w.abandon(take)
	}
	w.mustPass("{t}ann", 1)
}

func TestAFurtherBudgetObeysItsRateAfterItsPause(t *testing.T) {
	for _, algorithm := range algorithms {
		w := newWorld(t)
		team := limit(algorithm, 1, time.Second)
		if algorithm == bucket {
			team.Burst = 1
		}
		w.setLimits(limit(bucket, 100, time.Second))
		w.override("{t}team", 0, team)
		w.pauseKey("{t}team", time.Minute)
		var takes []waiter
		for i := range 5 {
			takes = append(takes, w.wait(fmt.Sprint("{t}", i), 1, client.Also("p", "{t}team")))
		}
		w.checkLimits([]api.Limit{team}, takes)
		for _, take := range takes {
			w.abandon(take)
		}
		testutil.Must(t, w.c.Unblock(t.Context(), "p", "{t}team"))
		w.mustPass("{t}team", 1)
	}
}

func TestAPauseDoesNotHoldBackTheOtherKeysOfAPool(t *testing.T) {
	for _, algorithm := range algorithms {
		w := newWorld(t)
		pool := limit(algorithm, 1000, time.Minute)
		pool.Name = "pool"
		w.setPolicy(api.Policy{Limits: []api.Limit{limit(bucket, 10, time.Second)}, Pool: []api.Limit{pool}})
		w.pauseKey("paused", 5*time.Minute)
		if d := w.take("paused", 1, client.MaxWait(day)); max(d.Wait, d.RetryAfter) != 5*time.Minute {
			t.Errorf("with a pool of %s, the paused key gets %+v", algorithm, d)
		}
		w.mustPass("other", 1)
	}
}

// A key remembers only its latest 1,024 refunds.
func TestThousandsOfTurnsCanBeAbandonedButEachOnlyOnce(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(bucket, 1, time.Second))
	w.mustPass("k", 1)
	var takes []waiter
	for range 3000 {
		takes = append(takes, w.wait("k", 1))
	}
	for _, take := range slices.Backward(takes) {
		w.abandon(take)
	}
	testutil.Equal(t, "the next wait", w.wait("k", 1).Wait, time.Second)
	if _, err := w.c.RefundN(t.Context(), "p", "k", 1, client.Receipt(takes[len(takes)-1].Receipt)); err == nil {
		t.Error("a receipt whose refund is forgotten has been accepted again")
	}
	testutil.Equal(t, "the wait after that", w.wait("k", 1).Wait, 2*time.Second)
}

func TestASlidingWindowHoldsAfterATrickle(t *testing.T) {
	for _, test := range []struct {
		rate, most int64
		waits      bool
	}{{60, 60, false}, {128, 128, false}, {600, 611, false}, {600, 600, true}} {
		w, l := newWorld(t), limit(sliding, test.rate, time.Minute)
		w.setLimits(l)
		var history []taken
		for i := range 6 * test.rate {
			if i < test.rate {
				w.Advance(time.Minute / time.Duration(test.rate+i%7))
			} else {
				w.Advance(time.Minute / time.Duration(5*test.rate))
			}
			if test.waits {
				history = append(history, w.wait("k", 1).taken)
			} else if w.take("k", 1).Allowed {
				history = append(history, taken{w.Now(), 1})
			}
		}
		for i := test.most; i < int64(len(history)); i++ {
			if span := history[i].at.Sub(history[i-test.most].at); span < time.Minute-time.Microsecond {
				t.Fatalf("%+v: %d takes go ahead within %v", test, test.most+1, span)
			}
		}
	}
}

func TestADeniedRequestIDCanBeRepeatedAfterItsWait(t *testing.T) {
	w := newWorld(t)
	w.setLimits(limit(bucket, 1, 10*time.Second))
	for key, test := range map[string]struct {
		opts    []client.TakeOption
		repeats bool
	}{
		"plain":      {[]client.TakeOption{client.RequestID("job")}, false},
		"{t}budgets": {[]client.TakeOption{client.RequestID("team's job"), client.Also("p", "{t}team")}, false},
		"disposable": {[]client.TakeOption{client.RequestID(api.DisposableID + "job")}, true},
		"overdraw":   {[]client.TakeOption{client.RequestID("work"), client.Overdraw()}, true},
	} {
		w.mustPass(key, 1)
		denial := w.take(key, 1, test.opts...)
		w.Advance(denial.RetryAfter - time.Millisecond)
		testutil.Equal(t, key+": an early repetition is a duplicate", w.take(key, 1, test.opts...).Duplicate, true)
		w.Advance(time.Millisecond)
		d := w.take(key, 1, test.opts...)
		testutil.Equal(t, key+": allowed and duplicate", [2]bool{d.Allowed, d.Duplicate}, [2]bool{!test.repeats, test.repeats})
		again := w.take(key, 1, test.opts...)
		testutil.Equal(t, key+": the next repetition", [2]bool{again.Allowed, again.Duplicate}, [2]bool{d.Allowed, true})
	}
}

func TestAPauseDeniesAndChangesNothingElse(t *testing.T) {
	w := newWorld(t)
	for name, doc := range map[string]api.Policy{
		"plain":  {Limits: []api.Limit{limit(bucket, 10, day)}},
		"blocks": {Limits: []api.Limit{limit(bucket, 10, day)}, BlockFor: []api.Duration{api.Duration(time.Hour)}},
		"billed": {Limits: []api.Limit{{Algorithm: fixed, Rate: 10, Per: api.Month, Keep: 1}}},
	} {
		w.setPolicy(doc)
		w.mustPass(name, 4)
		w.pauseKey(name, 20*time.Second)
		w.pauseKey(name, time.Second)
		reservation, err := w.c.Reserve(t.Context(), "p", name, 1)
		testutil.Must(t, err)
		for _, d := range []client.Decision{w.take(name, 1), w.take(name, 1, client.RequestID(name)),
			w.take(name, 1, client.RequestID(name)), reservation.Decision} {
			testutil.Equal(t, name, fmt.Sprint(d.Allowed, " ", d.LimitName, " ", d.RetryAfter), "false (pause) 20s")
		}
		testutil.Equal(t, "the retry of a take that may wait", w.take(name, 1, client.MaxWait(time.Second)).RetryAfter, 19*time.Second)
		x, err := w.c.Explain(t.Context(), "p", name, 1)
		testutil.Must(t, err)
		testutil.Equal(t, "paused_for_ms", x.PausedForMS, 20_000)
		w.mustPass("other "+name, 1)
		w.Advance(20 * time.Second)
		testutil.Equal(t, name+": the tokens afterwards", w.take(name, 1).Remaining, 5)

		for _, end := range []func() error{
			func() error { return w.c.Unblock(t.Context(), "p", name) },
			func() error { return w.c.Reset(t.Context(), "p", name) },
			func() error { return w.c.Reset(t.Context(), "p", name, client.KeepUsage()) },
		} {
			w.pauseKey(name, day)
			testutil.Must(t, end())
			w.mustPass(name, 1)
		}
	}
	testutil.ErrorIs(t, "a pause of more than a day", w.c.Pause(t.Context(), "p", "k", day+time.Millisecond), client.ErrInvalidRequest)
	w.setPolicy(api.Policy{Limits: []api.Limit{limit(bucket, 10, day)}, Mode: api.ModeLeased})
	testutil.Contains(t, "a pause in leased mode", fmt.Sprint(w.c.Pause(t.Context(), "p", "k", time.Second)), "not in strict mode")
}

func TestARefundReturnsWhatNoTurnNeeds(t *testing.T) {
	for _, parts := range []int64{1, 3} {
		w := newWorld(t)
		w.setLimits(api.Limit{Rate: 100, Per: api.Duration(time.Second), Burst: 4000})
		estimate := w.wait("k", 4000)
		first := w.wait("k", 2000)
		var refunded int64
		for range parts {
			r, err := w.c.RefundN(t.Context(), "p", "k", 3000/parts, client.Receipt(estimate.Receipt))
			testutil.Must(t, err)
			refunded += r.Refunded
		}
		testutil.Equal(t, "the refund", refunded, 2000)
		testutil.Equal(t, "the turn for a whole burst", w.wait("k", 4000).at.Sub(first.at), 20*time.Second)
	}
}

func TestWorkThatIsDoneDelaysTheNextTurnHoweverManyWait(t *testing.T) {
	for _, algorithm := range []string{bucket, sliding} {
		for _, waiters := range []int{1, 8} {
			w := newWorld(t)
			w.setLimits(limit(algorithm, 2000, 20*time.Second))
			reservation, err := w.c.Reserve(t.Context(), "p", "commit", 2000)
			testutil.Must(t, err)
			w.mustPass("overdraw", 2000)
			var last waiter
			for range waiters {
				w.wait("overdraw", 500)
				last = w.wait("commit", 500)
			}
			w.take("overdraw", 2000, client.Overdraw())
			_, err = reservation.Commit(t.Context(), 4000)
			testutil.Must(t, err)

			want := map[string]time.Duration{bucket: 25 * time.Second, sliding: 20 * time.Second}[algorithm]
			for _, key := range []string{"overdraw", "commit"} {
				what := fmt.Sprintf("%s, %s, %d waiters: the next turn", algorithm, key, waiters)
				testutil.Equal(t, what, w.wait(key, 500).at.Sub(last.at), want)
			}
		}
	}
}
