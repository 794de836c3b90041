package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeStore answers after a delay in virtual time.
type fakeStore struct {
	delay time.Duration
	// Calls between these times since the start of the run are answered at stallUntil.
	stallFrom, stallUntil time.Duration
	decide                func(key string) (bool, error) // if nil, all takes are allowed
	batchErr              error                          // of every batch as a whole

	start         time.Time
	calls, tokens atomic.Int64
}

func (s *fakeStore) wait() {
	s.calls.Add(1)
	if now := time.Since(s.start); s.stallFrom <= now && now < s.stallUntil {
		time.Sleep(s.stallUntil - now)
	} else {
		time.Sleep(s.delay)
	}
}

func (s *fakeStore) take(key string, cost int64) (d client.Decision, err error) {
	s.tokens.Add(cost)
	if s.decide == nil {
		return client.Decision{Allowed: true}, nil
	}
	d.Allowed, err = s.decide(key)
	return d, err
}

func (s *fakeStore) Take(
	_ context.Context, _, key string, cost int64, _ ...client.TakeOption,
) (client.Decision, error) {
	s.wait()
	return s.take(key, cost)
}

func (s *fakeStore) TakeBatch(
	_ context.Context, requests []client.Request, _ ...client.BatchOption,
) ([]client.BatchResult, error) {
	s.wait()
	if s.batchErr != nil {
		return nil, s.batchErr
	}
	out := make([]client.BatchResult, len(requests))
	for i, r := range requests {
		out[i].Decision, out[i].Err = s.take(r.Key, r.Cost)
	}
	return out, nil
}

// withDefaults completes c for a run of 4 callers and 2 s.
func withDefaults(c Config) Config {
	c.Keys, c.Distribution = cmp.Or(c.Keys, 100), cmp.Or(c.Distribution, Uniform)
	c.Concurrency = cmp.Or(c.Concurrency, 4)
	c.Batch, c.Cost, c.Duration = cmp.Or(c.Batch, 1), cmp.Or(c.Cost, 1), cmp.Or(c.Duration, 2*time.Second)
	return c
}

// run is like Run, but in virtual time. It interrupts the run after timeout.
func run(t *testing.T, s *fakeStore, c Config, timeout time.Duration, progress func(Progress)) (r *Result, err error) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		s.start = time.Now()
		r, err = Run(ctx, s, withDefaults(c), progress)
	})
	return r, err
}

func mustRun(t *testing.T, s *fakeStore, c Config) *Result {
	t.Helper()
	r, err := run(t, s, c, time.Hour, nil)
	testutil.Must(t, err)
	return r
}

// about reports whether x equals want, within the histogram's precision.
func about(x, want float64) bool { return x >= want && x <= want*1.002 }

func TestRunCountsTakesAndTheirLatency(t *testing.T) {
	const ms = time.Millisecond
	stalling := func() *fakeStore { return &fakeStore{delay: ms, stallFrom: 500 * ms, stallUntil: 1500 * ms} }
	for _, tt := range []struct {
		name                 string
		store                *fakeStore
		config               Config
		takes, calls, unsent int64
		p99, max             float64
	}{
		{"a closed loop is as fast as the answers", &fakeStore{delay: 10 * ms}, Config{}, 800, 800, 0, 10, 10},
		{"an open loop keeps its rate", &fakeStore{delay: ms}, Config{Rate: 100}, 200, 200, 0, 1, 1},
		{"the rate is of takes, not calls", &fakeStore{delay: ms}, Config{Rate: 100, Batch: 10}, 200, 20, 0, 1, 1},
		{"an open loop falls behind a slow store",
			&fakeStore{delay: 10 * ms}, Config{Rate: 1000}, 800, 800, 1200, 1192, 1204},
		{"the warm-up doesn't count",
			&fakeStore{delay: ms, stallUntil: time.Second}, Config{Warmup: time.Second}, 8000, 8004, 0, 1, 1},

		// During a stall, a closed loop has one slow call per caller, but an open loop counts all calls that should
		// have been made. The difference is known as coordinated omission.
		{"a closed loop hides a stall", stalling(), Config{}, 4004, 4004, 0, 1, 1000},
		{"an open loop shows it", stalling(), Config{Rate: 1000}, 2000, 2000, 0, 984, 1000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := mustRun(t, tt.store, tt.config)
			testutil.Equal(t, "takes", r.Takes, tt.takes)
			testutil.Equal(t, "calls", tt.store.calls.Load(), tt.calls)
			testutil.Equal(t, "unsent takes", r.Unsent, tt.unsent)
			testutil.Equal(t, "warm-up", r.WarmupS, tt.config.Warmup.Seconds())
			if !about(r.DurationS, 2) || !about(float64(tt.takes)/2, r.TakesPerSecond) {
				t.Errorf("got %v takes/s for %v s, want %d for 2 s", r.TakesPerSecond, r.DurationS, tt.takes/2)
			}
			if !about(r.Latency.P99, tt.p99) || !about(r.Latency.Max, tt.max) {
				t.Errorf("got latency %+v, want p99 %v and max %v", r.Latency, tt.p99, tt.max)
			}
		})
	}
}

func TestLatenciesAreInMilliseconds(t *testing.T) {
	r := mustRun(t, &fakeStore{delay: 10 * time.Millisecond}, Config{})
	last := r.Percentiles[len(r.Percentiles)-1]
	if !about(r.Latency.P50, 10) || !about(r.Latency.P999, 10) || !about(last.MS, 10) {
		t.Errorf("got %+v and %+v, want 10 ms", r.Latency, last)
	}
	testutil.Equal(t, "the last percentile", last.Percentile, 100)
	testutil.Equal(t, "its calls", last.Count, 800)
	var hdr strings.Builder
	testutil.Must(t, r.WriteHDR(&hdr))
	if want := "#[Mean    =       10.00"; !strings.Contains(hdr.String(), want) {
		t.Errorf("%q is missing from\n%s", want, &hdr)
	}
}

func TestOutcomesAreCountedSeparately(t *testing.T) {
	for _, batch := range []int{1, 10} {
		var seen [4]atomic.Int64 // by key
		s := &fakeStore{delay: 10 * time.Millisecond, decide: func(key string) (bool, error) {
			i := key[len(key)-1] - '0'
			seen[i].Add(1)
			return i == 0, []error{nil, nil, client.ErrUnavailable, client.ErrOutcomeUnknown}[i]
		}}
		r := mustRun(t, s, Config{Keys: 4, Batch: batch, Cost: 3})
		for i, got := range []int64{r.Allowed, r.Denied, r.NotApplied, r.Unknown} {
			testutil.Equal(t, fmt.Sprintf("batches of %d, outcome %d", batch, i), got, seen[i].Load())
		}
		testutil.Equal(t, "takes", r.Takes, r.Allowed+r.Denied)
		testutil.Equal(t, "errors", r.Errors, r.NotApplied+r.Unknown)
		testutil.Equal(t, "tokens", s.tokens.Load(), 3*(r.Takes+r.Errors))
	}
}

func TestARunWithoutDecisionsFails(t *testing.T) {
	for _, tt := range []struct {
		err   error
		calls int64
	}{
		{client.ErrCostExceedsBurst, 1}, // a permanent error ends the run at once
		{client.ErrUnavailable, 3},
	} {
		fail := func(string) (bool, error) { return false, tt.err }
		for batch, s := range map[int]*fakeStore{1: {decide: fail}, 10: {decide: fail}, 20: {batchErr: tt.err}} {
			s.delay = time.Second
			_, err := run(t, s, Config{Concurrency: 1, Batch: batch, Warmup: time.Second}, time.Hour, nil)
			what := fmt.Sprint("batches of ", batch)
			testutil.ErrorIs(t, what, err, tt.err)
			testutil.Equal(t, what+": calls", s.calls.Load(), tt.calls)
		}
	}
}

func TestTheSeedDeterminesTheKeys(t *testing.T) {
	keysOf := func(seed uint64) (keys string) {
		record := func(key string) (bool, error) { keys += key; return true, nil }
		mustRun(t, &fakeStore{delay: 100 * time.Millisecond, decide: record}, Config{Concurrency: 1, Seed: seed})
		return keys
	}
	if first := keysOf(1); first != keysOf(1) || first == keysOf(2) {
		t.Error("want the same keys with the same seed, and others with another one")
	}
}

// The run waits for the last answers, because their outcomes would be unknown otherwise.
func TestAnInterruptedRunReturnsItsResults(t *testing.T) {
	for _, rate := range []int64{0, 40} {
		s := &fakeStore{delay: 100 * time.Millisecond}
		r, err := run(t, s, Config{Rate: rate}, 550*time.Millisecond, nil)
		testutil.Must(t, err)
		what := fmt.Sprintf("rate %d: ", rate)
		testutil.Equal(t, what+"interrupted", r.Interrupted, true)
		testutil.Equal(t, what+"takes", r.Takes, s.calls.Load())
		testutil.Equal(t, what+"errors", r.Errors, 0)
		testutil.Equal(t, what+"unsent takes", r.Unsent, 0)
		testutil.Between(t, what+"seconds", r.DurationS, 0.55, 0.65)
	}
}

func TestProgressDescribesTheLastSecond(t *testing.T) {
	var reports []Progress
	s := &fakeStore{delay: 3 * time.Millisecond, stallFrom: time.Second, stallUntil: 1900 * time.Millisecond}
	report := func(p Progress) { reports = append(reports, p) }
	_, err := run(t, s, Config{Duration: 3500 * time.Millisecond}, time.Hour, report)
	testutil.Must(t, err)
	if len(reports) != 3 {
		t.Fatalf("got %+v, want 3 reports", reports)
	}
	testutil.Equal(t, "the time of the last report", reports[2].Elapsed, 3*time.Second)
	testutil.Between(t, "its takes per second", reports[2].TakesPerSecond, 1300, 1350)
	if reports[1].P99 < 500*time.Millisecond || reports[2].P99 > 4*time.Millisecond {
		t.Errorf("p99 is %v in the second with a stall, and then %v", reports[1].P99, reports[2].P99)
	}
}

func TestCheckNamesTheWrongField(t *testing.T) {
	for field, c := range map[string]Config{
		"keys": {Keys: -1}, "distribution": {Distribution: "normal"}, "concurrency": {Concurrency: -1},
		"batch": {Batch: 10_001}, "rate": {Rate: -5}, "cost": {Cost: -1},
		"warmup": {Warmup: -time.Second}, "duration": {Duration: -1},
	} {
		c = withDefaults(c)
		if err := c.Check(); err == nil || !strings.HasPrefix(err.Error(), field+" is ") {
			t.Errorf("got %v, want an error about %s", err, field)
		}
	}
}

func TestATakeAllocatesNothing(t *testing.T) {
	for _, kind := range []string{Uniform, Zipf, One} {
		p := &phase{store: new(fakeStore), keys: makeKeys(100), pick: newDistribution(kind, 100)}
		c := &caller{phase: p, random: rand.New(rand.NewPCG(1, 0)), results: newRecorder().stripeOf(0)}
		take := func() { c.call(t.Context(), time.Now()) }
		testutil.Equal(t, kind+": allocations", testing.AllocsPerRun(100, take), 0)
	}
}

// This needs real time, in which the run is over before a caller has started.
func TestEvenTheShortestRunMakesATake(t *testing.T) {
	for _, c := range []Config{{Duration: time.Nanosecond}, {Duration: time.Nanosecond, Rate: 10}} {
		r, err := Run(t.Context(), &fakeStore{}, withDefaults(c), nil)
		testutil.Must(t, err)
		testutil.Between(t, "takes", r.Takes, 1, 4)
	}
}
