package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// In an outage, the first call waits for its timeout, and the others fail at once. After the outage, the
// client finds the cluster by itself.
func TestBreakerFailsCallsAtOnce(t *testing.T) {
	withStore(t, rules, func(t *testing.T, store *rltest.Store) {
		c := store.Client(client.WithTimeout(2 * time.Second))
		mustTake(t, c, "closed", "k")
		store.SetOutage(rltest.NoLeader)
		began := time.Now()
		for i := range 1000 {
			_, err := c.Take(t.Context(), "closed", "k", 1)
			if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOutcomeUnknown) {
				t.Fatalf("take %d: got %v, want ErrUnavailable, not ErrOutcomeUnknown", i, err)
			}
			if d := time.Since(began); d > 2*time.Second+time.Millisecond {
				t.Fatalf("take %d was answered after %v, want at most 2s", i, d)
			}
		}
		time.Sleep(20 * time.Second) // nobody asks
		store.SetOutage(rltest.Healthy)
		time.Sleep(500 * time.Millisecond) // the documented bound
		if _, err := c.Take(t.Context(), "closed", "k", 1); err != nil {
			t.Errorf("the first take after the outage: %v", err)
		}
	})
}

// The client can't learn a new policy if no node answers. It must not keep trying in each call.
func TestBreakerFailsCallsWithNewPolicyAtOnce(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client()
		f.always(silence)
		c.Take(t.Context(), "api", "k", 1) // opens the breaker
		external := wire.ExternalName(wire.EnvoyPolicy, wire.Limit{Rate: 1, PerNS: int64(time.Second), Burst: 1})
		// The client waits once to fetch a new policy. It doesn't wait for an external one, which no node would send.
		for policy, wait := range map[string]time.Duration{"new": 2 * time.Second, external: 0} {
			start := time.Now()
			take := []adapter.Request{{Policy: policy, Op: wire.Op{Key: "k", Cost: 1}}}
			for range 100 {
				answer := adapter.StoreOf(c).Decide(t.Context(), identity.Admin{}, take)[0]
				wantError(t, policy, answer.Err, client.ErrUnavailable)
			}
			testutil.Equal(t, policy+": wait", time.Since(start), wait)
		}
	})
}

func TestImpatientCallersDoNotOpenTheBreaker(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		var logged bytes.Buffer
		c := f.client(client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		wantAllowed(t, c, "k")
		f.always(fault{delay: 20 * time.Millisecond})
		for range 500 {
			go takeWithin(10*time.Millisecond, c, "k")
			time.Sleep(3 * time.Millisecond)
		}
		c.Close()
		synctest.Wait()
		testutil.Equal(t, "log", logged.String(), "")
	})
}

func TestBreakerStaysOpenIfOnlyReservationsHaveFailed(t *testing.T) {
	withStore(t, apiPolicy, func(t *testing.T, store *rltest.Store) {
		r, err := store.Client().Reserve(t.Context(), "api", "k", 1)
		testutil.Must(t, err)
		store.SetOutage(rltest.NoLeader)
		for _, want := range []time.Duration{5 * time.Second, 0, 0} {
			start := time.Now()
			r.Commit(t.Context(), 1)
			testutil.Equal(t, "wait", time.Since(start), want)
			time.Sleep(time.Second)
		}
	})
}

func TestProbesBackOff(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		f.setLeader(-1)
		takeWithin(time.Millisecond, f.client(), "k")
		time.Sleep(10 * time.Second)
		if n := len(f.batches()); n < 20 || n > 100 {
			t.Errorf("got %d probes in 10s, want 20 to 100", n)
		}
	})
}

func TestAbandonedRequestsKeepTheirConnection(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client(withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			resp, err := f.RoundTrip(r)
			if time.Sleep(20 * time.Millisecond); r.Context().Err() != nil {
				t.Error("the request was canceled")
			}
			return resp, err
		})))
		wantAllowed(t, c, "k")
		takeWithin(10*time.Millisecond, c, "k")
		time.Sleep(time.Second)
	})
}

// panickyLog panics the first time that a breaker opens.
type panickyLog struct{ hasPanicked atomic.Bool }

func (l *panickyLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("a shard is not responding")) && !l.hasPanicked.Swap(true) {
		panic("the logger is broken")
	}
	return len(line), nil
}

func TestAClientRecoversFromAPanicInItsLogger(t *testing.T) {
	for name, call := range map[string]func(*testing.T, *wiredClient){
		"a take":   func(t *testing.T, c *wiredClient) { c.Take(t.Context(), "api", "k", 1) },
		"a permit": func(t *testing.T, c *wiredClient) { c.Acquire(t.Context(), "p", "k") },
		"a batch": func(t *testing.T, c *wiredClient) {
			var batch []client.Request
			for _, key := range crowdKeys {
				batch = append(batch, client.Request{Policy: "api", Key: key, Cost: 1})
			}
			c.TakeBatch(t.Context(), batch)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				logger := slog.New(slog.NewTextHandler(new(panickyLog), nil))
				c := stalledClient(w, billedPermits, 1500*time.Millisecond, client.WithLogger(logger))
				func() {
					defer func() { testutil.Equal(t, "has panicked", recover() != nil, true) }()
					call(t, c)
				}()
				time.Sleep(2 * time.Second)
				for _, key := range crowdKeys {
					wantAllowed(t, c.Client, key)
				}
				wantBalances(t, w, "[5 9]")
			})
		})
	}
}

func TestOnlyTrueCancellationsLeaveTheBreakerClosedUntilTheTimeout(t *testing.T) {
	const patience = 300 * time.Millisecond
	op := wire.Op{Kind: wire.Take, Key: "k", Cost: 1}
	take := func(ctx context.Context, c *client.Client) { c.Take(ctx, "p", "k", 1) }
	middleware := func(ctx context.Context, c *client.Client) { visit(ctx, c) }
	ratelimit := func(ctx context.Context, c *client.Client) {
		adapter.StoreOf(c).Decide(ctx, identity.Admin{}, []adapter.Request{{Policy: "p", Op: op}})
	}
	edge := func(ctx context.Context, c *client.Client) {
		var out multibudget.Writer
		out.Add(&multibudget.Request{Policy: "p", Op: op})
		adapter.RemoteOf(c).Do(ctx, &out.Batch)
	}
	for name, tc := range map[string]struct {
		call                 func(context.Context, *client.Client)
		deadline, opensAfter time.Duration
	}{
		"a canceled take":          {take, time.Hour, 5 * time.Second},
		"a hang-up":                {middleware, time.Hour, 5 * time.Second},
		"a take's deadline":        {take, patience / 2, time.Second},
		"a request's deadline":     {middleware, patience / 2, time.Second},
		"a gRPC client's deadline": {middleware, patience + time.Millisecond, time.Second},
		"an edge":                  {edge, time.Hour, time.Second},
		"rlstore ratelimit":        {ratelimit, time.Hour, time.Second},
	} {
		for _, isNew := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/new=", isNew), func(t *testing.T) {
				withWired(t, true, func(t *testing.T, w *wired) {
					c := stalledClient(w, billedTakes, 10*time.Second, client.WithTimeout(5*time.Second))
					if isNew {
						c = w.client()
					}
					start := time.Now()
					for began := (time.Time{}); time.Since(began) > 0; { // until a call doesn't wait
						began = time.Now()
						ctx, cancel := context.WithTimeout(canceledAfter(t.Context(), patience), tc.deadline)
						tc.call(ctx, c.Client)
						cancel()
					}
					testutil.Between(t, "time until it opens", time.Since(start), tc.opensAfter, tc.opensAfter+time.Second)
				})
			})
		}
	}
}

func TestPatientCallersOutlastAStallInWhichOthersHangUp(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		const policy = "{on_unavailable: open, limits: [{rate: 1, per: 24h}]}"
		w.putPolicy("p", policy)
		mustTake(t, w.client().Client, "p", "k")
		c := stalledClient(w, policy, 1500*time.Millisecond, client.WithTimeout(5*time.Second))
		statuses := make(chan int, 50)
		for range cap(statuses) {
			go visit(canceledAfter(t.Context(), 300*time.Millisecond), c)
			go func() { statuses <- visit(t.Context(), c) }()
			time.Sleep(30 * time.Millisecond)
		}
		for range cap(statuses) {
			testutil.Equal(t, "the status", <-statuses, http.StatusTooManyRequests)
		}
	})
}

func TestAProxysTimeoutOpensTheBreakerEarlyOnlyIfTheShardIsDown(t *testing.T) {
	const proxyTimeout = 990 * time.Millisecond // the proxy's timer starts before the take
	kill := func(w *wired) {
		for _, n := range w.nodes {
			n.server.Close()
		}
	}
	killDuringCommits := func(w *wired) { // the batches in flight may have been applied, so the others stay queued
		w.delayCommits(func(uint32) time.Duration { return 10 * time.Second })
		time.AfterFunc(600*time.Millisecond, func() {
			w.eachConn((*wiredConn).reset)
			kill(w)
		})
	}
	loseLeader := func(w *wired) { w.leader.Store(-1) }
	freeze := func(w *wired) {
		for _, n := range w.nodes {
			n.freeze(10 * time.Second)
		}
	}
	for name, tc := range map[string]struct {
		fault                func(*wired)
		isNew                bool
		patience, opensAfter time.Duration
	}{
		"killed":                    {kill, false, proxyTimeout, time.Second},
		"killed during commits":     {killDuringCommits, false, proxyTimeout, time.Second},
		"killed before a first use": {kill, true, proxyTimeout, time.Second},
		"no leader":                 {loseLeader, false, proxyTimeout, time.Second},
		"frozen":                    {freeze, false, proxyTimeout, 5 * time.Second},
		"killed, early hang-ups":    {kill, false, 300 * time.Millisecond, 5 * time.Second},
		"no leader, early hang-ups": {loseLeader, false, 300 * time.Millisecond, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				const policy = "{on_unavailable: open, limits: [{rate: 1000, per: 1s}]}"
				c := stalledClient(w, policy, 0, client.WithTimeout(5*time.Second))
				if tc.isNew {
					c = w.client(client.WithUnavailable(client.Open))
				}
				tc.fault(w)
				start := time.Now()
				var visits sync.WaitGroup
				var hasPassed atomic.Bool
				for !hasPassed.Load() && time.Since(start) < 8*time.Second {
					visits.Go(func() {
						if visit(canceledAfter(t.Context(), tc.patience), c) == http.StatusOK {
							hasPassed.Store(true)
						}
					})
					time.Sleep(50 * time.Millisecond)
				}
				took := time.Since(start)
				testutil.Between(t, "time until it fails open", took, tc.opensAfter, tc.opensAfter+time.Second)
				visits.Wait()
			})
		})
	}
}

func TestPatientCallersOutlastAnElectionInWhichOthersHangUp(t *testing.T) {
	for rule, patience := range map[string]time.Duration{
		"open":   300 * time.Millisecond,
		"closed": time.Second, // like a proxy's timeout, but an open breaker would only fail the others sooner
	} {
		t.Run(rule, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				policy := "{on_unavailable: " + rule + ", limits: [{rate: 1, per: 24h}]}"
				c := stalledClient(w, policy, 0, client.WithTimeout(5*time.Second))
				mustTake(t, c.Client, "p", "k")
				w.leader.Store(-1)
				time.AfterFunc(2*time.Second, func() { w.leader.Store(1) })
				var visits sync.WaitGroup
				for range 80 {
					visits.Go(func() { visit(canceledAfter(t.Context(), patience), c) })
					visits.Go(func() {
						testutil.Equal(t, "the status", visit(t.Context(), c), http.StatusTooManyRequests)
					})
					time.Sleep(30 * time.Millisecond)
				}
				visits.Wait()
			})
		})
	}
}

func TestAHangUpUnderAnOpenPolicyDoesNotFailAClosedOne(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.putPolicy("login", "{limits: [{rate: 1000, per: 1s}]}")
		c := stalledClient(w, "{on_unavailable: open, limits: [{rate: 1, per: 24h}]}", 0, client.WithTimeout(5*time.Second))
		mustTake(t, c.Client, "p", "k")
		mustTake(t, c.Client, "login", "k")
		w.leader.Store(-1)
		time.AfterFunc(3*time.Second, func() { w.leader.Store(1) })
		var visits sync.WaitGroup
		var failedOpen atomic.Int64
		for range 50 {
			visits.Go(func() {
				if visit(canceledAfter(t.Context(), time.Second), c) == http.StatusOK {
					failedOpen.Add(1)
				}
			})
			visits.Go(func() {
				_, err := c.Take(t.Context(), "login", "k", 1)
				testutil.Equal(t, "the error under the closed policy", err, nil)
			})
			visits.Go(func() {
				mixed := []client.Request{{Policy: "p", Key: "k", Cost: 1}, {Policy: "login", Key: "k", Cost: 1}}
				results, err := c.TakeBatch(t.Context(), mixed)
				testutil.Equal(t, "the error in a mixed batch", errors.Join(err, results[1].Err), nil)
			})
			time.Sleep(50 * time.Millisecond)
		}
		visits.Wait()
		testutil.Between(t, "requests that failed open", failedOpen.Load(), 25, 50)
	})
}

func TestAClosedPolicyFailsImmediatelyOnceAnOutageOutlastsTheTimeout(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		w.putPolicy("login", "{limits: [{rate: 1000, per: 1s}]}")
		c := stalledClient(w, "{on_unavailable: open, limits: [{rate: 1, per: 24h}]}", 0, client.WithTimeout(5*time.Second))
		mustTake(t, c.Client, "login", "k")
		w.leader.Store(-1)
		visit(canceledAfter(t.Context(), time.Second), c)
		time.Sleep(5 * time.Second)
		start := time.Now()
		_, err := c.Take(t.Context(), "login", "k", 1)
		testutil.Equal(t, "unavailable", errors.Is(err, client.ErrUnavailable), true)
		testutil.Equal(t, "the wait", time.Since(start), 0)
	})
}
