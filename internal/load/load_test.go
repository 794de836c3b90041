package load

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/client"
)

// fakeStore answers after a delay. Time is virtual.
type fakeStore struct {
	delay time.Duration
	// answer decides a take. If nil, all are allowed. now is the time since the first call.
	answer func(now time.Duration, key string) (allowed bool, err error)
	// stall returns the earliest time for the answer to a call at now.
	stall func(now time.Duration) (until time.Duration)

	mu    sync.Mutex
	start time.Time
	calls int
	takes int
	keys  map[string]int
	cost  int64
}

func (s *fakeStore) recordCall(keys int, key func(int) string, cost int64) (now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys, s.start = map[string]int{}, time.Now()
	}
	s.calls++
	s.takes += keys
	s.cost += cost * int64(keys)
	for i := range keys {
		s.keys[key(i)]++
	}
	return time.Since(s.start)
}

func (s *fakeStore) wait(now time.Duration) {
	time.Sleep(s.delay)
	if s.stall != nil {
		time.Sleep(s.stall(now) - now - s.delay) // returns at once if negative
	}
}

func (s *fakeStore) decide(now time.Duration, key string) (client.Decision, error) {
	if s.answer == nil {
		return client.Decision{Allowed: true}, nil
	}
	allowed, err := s.answer(now, key)
	return client.Decision{Allowed: allowed}, err
}

func (s *fakeStore) Take(ctx context.Context, policy, key string, cost int64, _ ...client.TakeOption) (client.Decision, error) {
	now := s.recordCall(1, func(int) string { return key }, cost)
	s.wait(now)
	return s.decide(now, key)
}

func (s *fakeStore) TakeBatch(ctx context.Context, requests []client.Request, _ ...client.BatchOption) ([]client.BatchResult, error) {
	now := s.recordCall(len(requests), func(i int) string { return requests[i].Key }, requests[0].Cost)
	s.wait(now)
	out := make([]client.BatchResult, len(requests))
	for i, r := range requests {
		out[i].Decision, out[i].Err = s.decide(now, r.Key)
	}
	return out, nil
}

func testConfig() Config {
	return Config{
		Policy: "bench", Keys: 100, Distribution: Uniform, Concurrency: 4, Batch: 1, Cost: 1, Duration: 2 * time.Second, Seed: 1,
	}
}

func mustRun(t *testing.T, s Store, c Config) *Result {
	t.Helper()
	r, err := Run(t.Context(), s, c, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// about reports whether x equals want, within the histogram's precision.
func about(x, want float64) bool { return x >= want && x <= want*1.002 }

func TestClosedLoopIsAsFastAsTheAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeStore{delay: 10 * time.Millisecond}
		r := mustRun(t, s, testConfig())
		if r.Takes != 800 || r.TakesPerSecond != 400 || r.Allowed != 800 || r.DurationS != 2 {
			t.Errorf("got %d takes at %v/s, %d allowed, in %v s; want 800 at 400/s, all allowed, in 2 s",
				r.Takes, r.TakesPerSecond, r.Allowed, r.DurationS)
		}
		if !about(r.Latency.P50, 10) || !about(r.Latency.Max, 10) {
			t.Errorf("got latency %+v, want 10 ms", r.Latency)
		}
	})
}

// During a stall, a closed loop has one slow call per caller, but an open loop counts all calls that should
// have been made. The difference is known as coordinated omission.
func TestOpenLoopCountsFromTheIntendedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stall := func(now time.Duration) time.Duration {
			if now >= 500*time.Millisecond && now < 1500*time.Millisecond {
				return 1500 * time.Millisecond
			}
			return 0
		}
		c := testConfig()
		closed := mustRun(t, &fakeStore{delay: time.Millisecond, stall: stall}, c)
		if closed.Latency.P99 > 2 {
			t.Errorf("p99 of the closed loop is %v ms, want at most 2, because it can't see the stall", closed.Latency.P99)
		}
		c.Rate = 1000
		open := mustRun(t, &fakeStore{delay: time.Millisecond, stall: stall}, c)
		// Calls during the stall wait for up to a second. Later ones wait until the 4 callers have caught up.
		if open.Latency.P99 < 900 || open.Latency.P50 < 1 || !about(open.Latency.Max, 1000) {
			t.Errorf("got latency %+v in the open loop, want p99 and max near 1000 ms", open.Latency)
		}
		if open.Takes != 2000 || open.Unsent != 0 || open.TakesPerSecond < 999 {
			t.Errorf("got %d takes at %v/s, %d unsent; want 2000 at 1000/s, none unsent", open.Takes, open.TakesPerSecond, open.Unsent)
		}
	})
}

func TestOpenLoopKeepsItsRate(t *testing.T) {
	for _, batch := range []int{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			s := &fakeStore{delay: time.Millisecond}
			c := testConfig()
			c.Batch, c.Rate, c.Concurrency = batch, 100, 64
			r := mustRun(t, s, c)
			if r.Takes != 200 || s.calls != 200/batch || r.TakesPerSecond != 100 || !about(r.Latency.Max, 1) {
				t.Errorf("batches of %d, 100/s for 2 s: %d takes in %d calls, %v/s, max %v ms",
					batch, r.Takes, s.calls, r.TakesPerSecond, r.Latency.Max)
			}
		})
	}
}

func TestOpenLoopCountsTakesThatItCouldNotSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testConfig()
		c.Rate = 1000
		r := mustRun(t, &fakeStore{delay: 10 * time.Millisecond}, c) // 400/s at most
		if r.Takes+r.Unsent != 2000 || r.Takes != 800 {
			t.Errorf("got %d takes and %d unsent, want 800 and 1200", r.Takes, r.Unsent)
		}
		if r.Latency.P99 < 1000 {
			t.Errorf("p99 is %v ms, though the last takes were 1.2 s late", r.Latency.P99)
		}
	})
}

func TestWarmUpIsNotMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeStore{delay: time.Millisecond, stall: func(now time.Duration) time.Duration {
			if now < 900*time.Millisecond {
				return now + 100*time.Millisecond
			}
			return 0
		}}
		c := testConfig()
		c.Warmup = time.Second
		r := mustRun(t, s, c)
		if r.Takes != 8000 || !about(r.Latency.Max, 1) || r.WarmupS != 1 || r.DurationS != 2 {
			t.Errorf("got %d takes, max %v ms, warm-up %v s, duration %v s; want 8000, 1, 1 and 2",
				r.Takes, r.Latency.Max, r.WarmupS, r.DurationS)
		}
	})
}

func TestOutcomesAreCountedSeparately(t *testing.T) {
	for _, batch := range []int{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			s := &fakeStore{delay: 10 * time.Millisecond, answer: func(_ time.Duration, key string) (bool, error) {
				switch key[len(key)-1] {
				case '0':
					return false, nil
				case '1':
					return false, fmt.Errorf("%w: no leader", client.ErrUnavailable)
				case '2':
					return false, fmt.Errorf("%w: it took long", client.ErrOutcomeUnknown)
				}
				return true, nil
			}}
			c := testConfig()
			c.Batch, c.Cost = batch, 3
			r := mustRun(t, s, c)
			last := map[byte]int64{}
			for key, n := range s.keys {
				last[key[len(key)-1]] += int64(n)
			}
			if r.Denied != last['0'] || r.NotApplied != last['1'] || r.Unknown != last['2'] {
				t.Errorf("batches of %d: %d denied, %d not applied, %d unknown; the store saw %v",
					batch, r.Denied, r.NotApplied, r.Unknown, last)
			}
			if r.Errors != r.NotApplied+r.Unknown || r.Takes != r.Allowed+r.Denied || r.Takes+r.Errors != int64(s.takes) {
				t.Errorf("batches of %d: the sums differ: %+v of %d takes", batch, r, s.takes)
			}
			if s.cost != 3*int64(s.takes) {
				t.Errorf("batches of %d: %d tokens asked for with %d takes of cost 3", batch, s.cost, s.takes)
			}
			if r.Denied == 0 || r.NotApplied == 0 || r.Unknown == 0 {
				t.Errorf("batches of %d: some outcome never occurred", batch)
			}
		})
	}
}

func TestAPermanentErrorEndsTheRun(t *testing.T) {
	for _, batch := range []int{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			s := &fakeStore{
				answer: func(time.Duration, string) (bool, error) { return false, client.ErrCostExceedsBurst }, delay: time.Millisecond,
			}
			c := testConfig()
			c.Batch, c.Warmup = batch, time.Second
			_, err := Run(t.Context(), s, c, nil)
			if !errors.Is(err, client.ErrCostExceedsBurst) || s.calls > c.Concurrency {
				t.Errorf("batches of %d: got %v after %d calls, want ErrCostExceedsBurst after one call per caller", batch, err, s.calls)
			}
		})
	}
}

func TestARunWithoutDecisionsReturnsTheLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeStore{answer: func(time.Duration, string) (bool, error) { return false, client.ErrUnavailable }, delay: time.Second}
		if _, err := Run(t.Context(), s, testConfig(), nil); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
	})
}

// The run waits for the last answers, because their outcomes would be unknown otherwise.
func TestAnInterruptedRunReturnsItsResults(t *testing.T) {
	for _, rate := range []int64{0, 40} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 550*time.Millisecond)
			defer cancel()
			s := &fakeStore{delay: 100 * time.Millisecond}
			c := testConfig()
			c.Rate = rate
			r, err := Run(ctx, s, c, nil)
			if err != nil {
				t.Fatal(err)
			}
			if !r.Interrupted || r.Errors != 0 || r.Takes != int64(s.takes) || r.DurationS < 0.55 || r.DurationS > 0.65 || r.Unsent != 0 {
				t.Errorf("rate %d: %+v; the store had %d takes", rate, r, s.takes)
			}
		})
	}
}

func TestProgressDescribesTheLastSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stall := func(now time.Duration) time.Duration {
			if now > time.Second && now < 1900*time.Millisecond {
				return 1900 * time.Millisecond
			}
			return 0
		}
		var reports []Progress
		c := testConfig()
		c.Duration = 3500 * time.Millisecond
		report := func(p Progress) { reports = append(reports, p) }
		if _, err := Run(t.Context(), &fakeStore{delay: 3 * time.Millisecond, stall: stall}, c, report); err != nil {
			t.Fatal(err)
		}
		if len(reports) != 3 || reports[2].Elapsed != 3*time.Second || reports[2].TakesPerSecond < 1300 ||
			reports[2].TakesPerSecond > 1350 {
			t.Fatalf("got %+v, want 3 reports, the last at about 1333 takes/s", reports)
		}
		if reports[1].P99 < 500*time.Millisecond || reports[2].P99 > 4*time.Millisecond {
			t.Errorf("p99 is %v in the second with a stall, and then %v", reports[1].P99, reports[2].P99)
		}
	})
}

func TestAResultEncodesAsJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := mustRun(t, &fakeStore{delay: 10 * time.Millisecond}, testConfig())
		text, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			TakesPerSecond *float64           `json:"takes_per_second"`
			Allowed        *int64             `json:"allowed"`
			Denied         *int64             `json:"denied"`
			Errors         *int64             `json:"errors"`
			Latency        map[string]float64 `json:"latency_ms"`
			Percentiles    []Percentile       `json:"percentiles"`
		}
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatal(err)
		}
		if got.TakesPerSecond == nil || *got.TakesPerSecond != 400 || got.Allowed == nil || *got.Allowed != 800 ||
			got.Denied == nil || got.Errors == nil {
			t.Errorf("got %s, want 400 takes/s, 800 allowed, and the fields denied and errors", text)
		}
		for _, field := range []string{"p50", "p99", "p999", "max"} {
			if !about(got.Latency[field], 10) {
				t.Errorf("latency_ms.%s is %v, want 10", field, got.Latency[field])
			}
		}
		if n := len(got.Percentiles); n == 0 || got.Percentiles[n-1].Count != 800 || got.Percentiles[n-1].Percentile != 100 {
			t.Errorf("the percentiles are %+v, want the last to cover all 800 calls", got.Percentiles)
		}
	})
}

func TestWriteHDRUsesTheHdrHistogramFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := mustRun(t, &fakeStore{delay: 10 * time.Millisecond}, testConfig())
		var hdr bytes.Buffer
		if err := r.WriteHDR(&hdr); err != nil {
			t.Fatal(err)
		}
		if text := hdr.String(); !strings.Contains(text, "1/(1-Percentile)") ||
			!strings.Contains(text, "#[Mean    =       10.00") ||
			!strings.Contains(text, "Total count    =          800]") {
			t.Errorf("want a header, a mean of 10 and a count of 800, got\n%s", text)
		}
	})
}

func TestCheckNamesTheWrongField(t *testing.T) {
	for want, spoil := range map[string]func(*Config){
		"keys is 0; ":         func(c *Config) { c.Keys = 0 },
		"distribution is ":    func(c *Config) { c.Distribution = "normal" },
		"concurrency is -1; ": func(c *Config) { c.Concurrency = -1 },
		"batch is 10001; ":    func(c *Config) { c.Batch = 10_001 },
		"rate is -5; ":        func(c *Config) { c.Rate = -5 },
		"warmup is -1s; ":     func(c *Config) { c.Warmup = -time.Second },
		"duration is 0s; ":    func(c *Config) { c.Duration = 0 },
		"cost is 0; ":         func(c *Config) { c.Cost = 0 },
	} {
		c := testConfig()
		if err := c.Check(); err != nil {
			t.Fatal(err)
		}
		spoil(&c)
		if err := c.Check(); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want an error that starts with %q", err, want)
		}
	}
}

func TestATakeAllocatesNothing(t *testing.T) {
	p := &phase{Config: testConfig(), store: instantStore{}, recorder: newRecorder()}
	for _, kind := range []string{Uniform, Zipf, One} {
		s := newDistribution(kind, 100)
		c := &caller{phase: p, names: makeKeys(100), pick: s.picker(1, 0), results: p.recorder.part(0)}
		ctx, now := context.Background(), time.Now()
		if n := testing.AllocsPerRun(100, func() {
			if err := c.call(ctx, now); err != nil {
				t.Fatal(err)
			}
		}); n != 0 {
			t.Errorf("%s: %v allocations per take, want 0", kind, n)
		}
	}
}

type instantStore struct{ Store }

func (instantStore) Take(context.Context, string, string, int64, ...client.TakeOption) (client.Decision, error) {
	return client.Decision{Allowed: true}, nil
}

// unavailableStore fails every batch as a whole.
type unavailableStore struct{ Store }

func (unavailableStore) TakeBatch(context.Context, []client.Request, ...client.BatchOption) ([]client.BatchResult, error) {
	time.Sleep(time.Second)
	return nil, client.ErrUnavailable
}

func TestAFailedBatchCountsNoTakeAsDecided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testConfig()
		c.Batch = 10
		if r, err := Run(t.Context(), unavailableStore{}, c, nil); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("got %+v (%v), want ErrUnavailable", r, err)
		}
	})
}

// No test leaves a goroutine behind.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
