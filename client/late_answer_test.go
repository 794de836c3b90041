package client_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	billedLimit   = "{algorithm: fixed_window, rate: 9, per: month, keep: 1}"
	billedTakes   = "{limits: [" + billedLimit + "]}"
	billedPermits = "{limits: [{algorithm: concurrency, max: 5}, " + billedLimit + "]}"
)

// stalledClient returns a client that has used the policy "p", and has a timeout of a second. The nodes then stall.
func stalledClient(w *wired, policy string, stall time.Duration, opts ...client.Option) *wiredClient {
	w.putPolicy("p", policy)
	c := w.client(append([]client.Option{client.WithTimeout(time.Second)}, opts...)...)
	for _, key := range append([]string{"k"}, crowdKeys...) {
		remaining(w.t, c.Client, "p", key)
	}
	synctest.Wait()
	for _, n := range w.nodes {
		n.freeze(stall)
	}
	return c
}

// wantBalances checks what each limit of the policy "p" has left for the key "k".
func wantBalances(t *testing.T, w *wired, want string) {
	t.Helper()
	state, err := w.client().Peek(t.Context(), "p", "k")
	testutil.Must(t, err)
	var left []int64
	for _, l := range state.Limits {
		left = append(left, l.Remaining)
	}
	testutil.Equal(t, "the balances", fmt.Sprint(left), want)
}

func canceledAfter(ctx context.Context, d time.Duration) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	time.AfterFunc(d, cancel)
	return ctx
}

// visit returns the status of a request that is limited by the policy "p".
func visit(ctx context.Context, taker rlhttp.Taker, opts ...rlhttp.Option) int {
	key := rlhttp.WithKey(func(*http.Request) string { return "k" })
	limit := rlhttp.New(taker, "p", append(opts, key, rlhttp.OnError(func(*http.Request, error) {}))...)
	response := httptest.NewRecorder()
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	handler.ServeHTTP(response, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	return response.Code
}

func errorOf[T any](_ T, err error) error { return err }

func TestLateHoldsAreGivenBackAfterTheTimeout(t *testing.T) {
	ctx := context.Background()
	for name, tc := range map[string]struct {
		policy, left string
		call         func(*wiredClient) error
	}{
		"a permit": {billedPermits, "[5 9]", func(c *wiredClient) error { return errorOf(c.Acquire(ctx, "p", "k")) }},
		"a permit that waits": {billedPermits, "[5 9]", func(c *wiredClient) error {
			return errorOf(c.Acquire(ctx, "p", "k", client.MaxWait(time.Minute)))
		}},
		"a reservation": {billedPermits, "[5 9]", func(c *wiredClient) error {
			return errorOf(c.Reserve(ctx, "p", "k", 3))
		}},
		"not a permit with an id": {billedPermits, "[4 8]", func(c *wiredClient) error {
			return errorOf(c.Acquire(ctx, "p", "k", client.RequestID("id")))
		}},
		"not a take": {billedTakes, "[8]", func(c *wiredClient) error { return errorOf(c.Take(ctx, "p", "k", 1)) }},
	} {
		stalls := []time.Duration{1500 * time.Millisecond}
		if tc.left == "[5 9]" { // a long stall closes the connection, so a call that has stopped may never be applied
			stalls = append(stalls, 10*time.Second)
		}
		for _, stall := range stalls {
			t.Run(fmt.Sprint(name, "/", stall), func(t *testing.T) {
				withWired(t, true, func(t *testing.T, w *wired) {
					c := stalledClient(w, tc.policy, stall)
					start := time.Now()
					wantError(t, "the call", tc.call(c), client.ErrOutcomeUnknown, context.DeadlineExceeded)
					testutil.ErrorIs(t, "the next call", errorOf(c.Peek(ctx, "p", "k")), client.ErrUnavailable)
					testutil.Equal(t, "the wait of both, since the breaker is open", time.Since(start), time.Second)
					time.Sleep(stall)
					wantBalances(t, w, tc.left)
				})
			})
		}
	}
}

func TestLateHoldsOfCanceledCallsAreGivenBackAfterTheTimeout(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		c := stalledClient(w, billedPermits, 4*time.Second)
		_, err := c.Acquire(canceledAfter(t.Context(), 50*time.Millisecond), "p", "k")
		wantError(t, "the call", err, client.ErrOutcomeUnknown, context.Canceled)
		time.Sleep(5 * time.Second)
		wantBalances(t, w, "[5 9]")
	})
}

// lenientTaker is an application's own way to fail open. It decides only after the late answer has arrived.
type lenientTaker struct{ *wiredClient }

func (l lenientTaker) Take(ctx context.Context, policy, key string, cost int64,
	opts ...client.TakeOption) (client.Decision, error) {
	l.Client.Take(ctx, policy, key, cost, opts...)
	time.Sleep(2 * time.Second)
	return client.Decision{Allowed: true}, nil
}

func TestLateChargesAreRefundedOnlyForRejectedRequests(t *testing.T) {
	type options = []rlhttp.Option
	with := func(o client.TakeOption) options {
		return options{rlhttp.WithOptions(func(*http.Request) []client.TakeOption { return []client.TakeOption{o} })}
	}
	const unbilled = "{limits: [{rate: 9, per: 24h}]}"
	permit := rlhttp.WithPermit()
	refundIf := rlhttp.RefundIf(func(*http.Request, int) bool { return false })
	for name, tc := range map[string]struct {
		policy    string
		options   options
		isLenient bool
		status    int
		left      string
	}{
		"a billed take":           {billedTakes, nil, false, 503, "[9]"},
		"an attempt":              {unbilled, nil, false, 503, "[8]"},
		"RefundIf":                {unbilled, options{refundIf}, false, 503, "[9]"},
		"a request id":            {billedTakes, append(with(client.RequestID("id")), refundIf), false, 503, "[8]"},
		"Overdraw":                {billedTakes, with(client.Overdraw()), false, 503, "[8]"},
		"FailOpen":                {billedTakes, options{rlhttp.FailOpen()}, false, 200, "[8]"},
		"an open policy":          {"{on_unavailable: open, limits: [" + billedLimit + "]}", nil, false, 200, "[8]"},
		"a soft policy":           {"{mode: soft, limits: [" + billedLimit + "]}", nil, false, 200, "[8]"},
		"a wrapper":               {billedTakes, nil, true, 200, "[8]"},
		"a permit":                {billedPermits, options{permit}, false, 503, "[5 9]"},
		"a permit with FailOpen":  {billedPermits, options{permit, rlhttp.FailOpen()}, false, 200, "[5 8]"},
		"a permit with a wrapper": {billedPermits, options{permit}, true, 200, "[5 8]"},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				c := stalledClient(w, tc.policy, 1500*time.Millisecond)
				var taker rlhttp.Taker = c
				if tc.isLenient {
					taker = lenientTaker{c}
				}
				testutil.Equal(t, "the status", visit(t.Context(), taker, tc.options...), tc.status)
				time.Sleep(2 * time.Second)
				wantBalances(t, w, tc.left)
			})
		})
	}
}

// loseAnswersAndLeader lets the next calls be applied, but loses their answers. Then there is no leader.
func loseAnswersAndLeader(w *wired) {
	w.delayCommits(func(uint32) time.Duration { return 100 * time.Millisecond })
	w.eachConn(func(conn *wiredConn) { conn.losesAnswer.Store(true) })
	time.AfterFunc(50*time.Millisecond, func() { w.leader.Store(-1) })
}

func TestLateGrantsAreGivenBackAfterALongOutage(t *testing.T) {
	for _, outage := range []time.Duration{35 * time.Second, 90 * time.Second, 230 * time.Second} {
		for name, tc := range map[string]struct {
			policy, left string
			call         func(context.Context, *wiredClient)
		}{
			"a rejected request": {billedTakes, "[9]", func(ctx context.Context, c *wiredClient) { visit(ctx, c) }},
			"a permit": {billedPermits, "[5 9]", func(ctx context.Context, c *wiredClient) {
				c.Acquire(ctx, "p", "k", client.TTL(time.Hour))
			}},
		} {
			t.Run(fmt.Sprint(name, "/", outage), func(t *testing.T) {
				withWired(t, true, func(t *testing.T, w *wired) {
					c := stalledClient(w, tc.policy, 0)
					loseAnswersAndLeader(w)
					tc.call(t.Context(), c)
					time.Sleep(outage)
					w.leader.Store(0)
					time.Sleep(3 * time.Second)
					wantBalances(t, w, tc.left)
				})
			})
		}
	}
}

func TestLateAnswersDoNotBillSoftTakesTwiceAfterTheShardForgetsTheirBatch(t *testing.T) {
	for range 4 { // the takes usually share a batch
		withWired(t, true, func(t *testing.T, w *wired) {
			w.putPolicy("soft", "{mode: soft, limits: ["+billedLimit+"]}")
			c := stalledClient(w, billedTakes, 0, client.WithClock(virtualClock{time.Now()}))
			remaining(t, c.Client, "soft", "k")
			synctest.Wait()
			loseAnswersAndLeader(w)
			var served atomic.Int64
			for range 4 {
				go func() {
					if d, _ := c.Take(t.Context(), "soft", "k", 1); d.Allowed {
						served.Add(1)
					}
				}()
			}
			visit(t.Context(), c)
			time.Sleep(11 * time.Minute)
			w.store.Tick()
			w.leader.Store(0)
			time.Sleep(30 * time.Second)
			testutil.Between(t, "the billed takes", 9-remaining(t, w.client().Client, "soft", "k"), 0, served.Load())
		})
	}
}

func TestLateAnswersThatNeverArriveDoNotBlockOtherKeys(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c, other := f.client(client.WithTimeout(time.Second)), keyIn(shardOf("dropped"))
		wantAllowed(t, c, other)
		f.inject(func(_ int, b *wire.Batch) fault { return fault{loseRequest: bytes.Contains(b.Ops, []byte("dropped"))} })
		for range 2 { // as many batches as may be in flight
			go c.Reserve(t.Context(), "api", "dropped", 1)
			time.Sleep(600 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		wantAllowed(t, c, other)
	})
}

func TestLateAnswersDelayCloseOnlyForCanceledCalls(t *testing.T) {
	for name, tc := range map[string]struct{ cancelAfter, pause, wait time.Duration }{
		"canceled":                {100 * time.Millisecond, 0, time.Second},
		"timed out":               {time.Minute, 0, 0},
		"canceled, and timed out": {100 * time.Millisecond, 2 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				c := stalledClient(w, billedPermits, 20*time.Second)
				c.Acquire(canceledAfter(t.Context(), tc.cancelAfter), "p", "k")
				time.Sleep(tc.pause)
				start := time.Now()
				c.Close()
				testutil.Equal(t, "the wait", time.Since(start), tc.wait)
			})
		})
	}
}

func TestLateAnswersNeedBoundedWorkInALongOutage(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client(client.WithTimeout(time.Second))
		wantAllowed(t, c, "k")
		f.always(fault{loseReply: true})
		count := func() int { // runtime.NumGoroutine is only an estimate while other threads run
			synctest.Wait()
			stacks := make([]byte, 1<<20)
			return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("synctest bubble"))
		}
		baseline := count()
		reserveFor := func(seconds int) (goroutines int) {
			for range seconds {
				for range 50 {
					go c.Reserve(t.Context(), "api", "k", 1)
				}
				time.Sleep(time.Second + time.Millisecond)
			}
			return max(0, count()-baseline)
		}
		const forProbes = 10
		reserveFor(2)
		sent := len(f.batches())
		testutil.Between(t, "goroutines after 20 s", reserveFor(18), 1, 50+forProbes)
		testutil.Between(t, "goroutines after 245 s", reserveFor(225), 0, forProbes)
		for _, b := range f.batches()[sent:] {
			testutil.Equal(t, "a batch other than a probe was sent", b.Session.MayRepeat(), false)
		}
	})
}

func TestLateRejectionsAreNotRetried(t *testing.T) {
	for name, late := range map[string]fault{"batch": rejection(api.NoLeader, 0), "items": {refuseItems: api.NoLeader}} {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			c := f.client(client.WithTimeout(time.Second))
			wantAllowed(t, c, "k")
			late.delay = 1500 * time.Millisecond
			f.always(late)
			c.Reserve(t.Context(), "api", "k", 1)
			sent := len(f.batches())
			time.Sleep(2 * time.Second)
			f.always(fault{})
			time.Sleep(5 * time.Second)
			for _, b := range f.batches()[sent:] {
				testutil.Equal(t, "a batch other than a probe was sent", b.Session.MayRepeat(), false)
			}
		})
	}
}

func TestLateReleasesFreeThePermitsOfRequestsThatEndInAStall(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		c := stalledClient(w, billedPermits, 0)
		key := rlhttp.WithKey(func(*http.Request) string { return "k" })
		limit := rlhttp.New(c, "p", key, rlhttp.WithPermit(), rlhttp.OnError(func(*http.Request, error) {}))
		limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			w.leader.Store(-1)
			c.Peek(t.Context(), "p", "k") // opens the breaker
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
		time.Sleep(3 * time.Second)
		w.leader.Store(0)
		time.Sleep(2 * time.Second)
		wantBalances(t, w, "[5 8]")
	})
}

func TestLatePermitsAreReleasedDespiteASecondOutage(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		c := stalledClient(w, "{limits: [{algorithm: concurrency, max: 5}]}", 0)
		w.delayCommits(func(uint32) time.Duration { return 1500 * time.Millisecond })
		c.Acquire(t.Context(), "p", "k")
		w.delayCommits(func(uint32) time.Duration { return 0 })
		w.leader.Store(-1)
		time.Sleep(10 * time.Second)
		w.leader.Store(0)
		time.Sleep(2 * time.Second)
		wantBalances(t, w, "[5]")
	})
}

// loseRequestsFor makes the open connections swallow requests, and new ones find no leader.
func loseRequestsFor(w *wired, d time.Duration) {
	w.eachConn(func(conn *wiredConn) { conn.isForgotten.Store(true) })
	w.leader.Store(-1)
	time.AfterFunc(d, func() { w.leader.Store(0) })
}

func TestALostTakeOfARejectedRequestIsNeverApplied(t *testing.T) {
	const unbilled = "{limits: [{rate: 9, per: 24h}]}"
	for name, tc := range map[string]struct {
		policy      string
		cancelAfter time.Duration
		plainTakes  int
	}{
		"billed":                 {billedTakes, time.Hour, 0},
		"unbilled":               {unbilled, time.Hour, 0},
		"after a hang-up":        {unbilled, 300 * time.Millisecond, 0},
		"nor those in its batch": {billedTakes, time.Hour, 5},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				c := stalledClient(w, tc.policy, 0)
				loseRequestsFor(w, 10*time.Second) // longer than a node holds a request
				for range tc.plainTakes {
					go c.Take(t.Context(), "p", "k", 1)
				}
				testutil.Between(t, "the status", visit(canceledAfter(t.Context(), tc.cancelAfter), c), 499, 503)
				time.Sleep(time.Minute)
				wantBalances(t, w, "[9]")
			})
		})
	}
}

func TestALostTakeDoesNotBlockACustomerWhoHasTriedAgain(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		c := stalledClient(w, "{limits: [{rate: 1, per: 1m}], block_for: 15m}", 0)
		loseRequestsFor(w, time.Hour)
		testutil.Equal(t, "the status", visit(t.Context(), c), http.StatusServiceUnavailable)
		time.Sleep(10 * time.Second)
		w.leader.Store(0)
		testutil.Equal(t, "the status at another server", visit(t.Context(), w.client()), http.StatusOK)
		time.Sleep(2 * time.Minute)
		testutil.Equal(t, "the status later", visit(t.Context(), c), http.StatusOK)
	})
}

func TestARefundThatMeetsAnOutageIsPaidOnce(t *testing.T) {
	for name, fault := range map[string]func(*wired){
		"a lost request": func(w *wired) { loseRequestsFor(w, 2*time.Minute) },
		"a late answer": func(w *wired) {
			w.delayCommits(func(uint32) time.Duration { return 1500 * time.Millisecond })
			time.AfterFunc(time.Second, func() { w.delayCommits(func(uint32) time.Duration { return 0 }) })
		},
	} {
		for _, policy := range []string{billedTakes, "{limits: [{rate: 9, per: 24h}]}"} {
			t.Run(name, func(t *testing.T) {
				withWired(t, true, func(t *testing.T, w *wired) {
					c := stalledClient(w, policy, 0)
					visit(t.Context(), c)
					limit := rlhttp.New(c, "p", rlhttp.WithKey(func(*http.Request) string { return "k" }),
						rlhttp.RefundIf(func(*http.Request, int) bool { return true }),
						rlhttp.OnError(func(*http.Request, error) {}))
					handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { fault(w) }))
					handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
					time.Sleep(3 * time.Minute)
					wantBalances(t, w, "[8]")
				})
			})
		}
	}
}
