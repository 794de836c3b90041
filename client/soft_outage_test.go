package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// virtualClock is a client's clock that follows the test's time.
type virtualClock struct{ start time.Time }

func (c virtualClock) Now() time.Duration { return time.Since(c.start) }

func (c virtualClock) AfterFunc(d time.Duration, f func()) (stop func()) {
	timer := time.AfterFunc(d, f)
	return func() { timer.Stop() }
}

// takeThroughOutage makes 12 takes a second until well after the outage. It returns how many were allowed.
func takeThroughOutage(t *testing.T, store http.RoundTripper, o outage, processes int) int64 {
	clock := virtualClock{time.Now()}
	from, until := time.Until(o.from), time.Until(o.until)
	l := &link{next: store, cancelable: true}
	l.there.Store(int64(2 * time.Millisecond))
	l.outage.Store(&o)
	var allowed atomic.Int64
	var callers sync.WaitGroup
	for range processes {
		c := newClient(t, []string{"http://localhost"},
			withTransport(l), client.WithClock(clock), client.WithOnlyEndpoints())
		callers.Go(func() {
			defer c.Close()
			for clock.Now() < until+15*time.Second {
				d, err := c.Take(t.Context(), "p", "k", 1)
				if err != nil || !d.Allowed {
					t.Errorf("outage from %v to %v: denied at %v by %q: %v", from, until, clock.Now(), d.Source, err)
					return
				}
				allowed.Add(1)
				time.Sleep(time.Duration(processes) * time.Second / 12)
			}
		})
		time.Sleep(time.Second / 12)
	}
	callers.Wait()
	return allowed.Load()
}

func TestASoftKeyWithinItsLimitsIsNeverDeniedAroundAnOutage(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for i, algorithm := range []string{"token_bucket", "fixed_window", "sliding_window", "first_use_window"} {
		for j, second := range []struct{ name, limit string }{
			{"quota", "algorithm: fixed_window, per: month"},
			{"billed", "algorithm: fixed_window, per: month, keep: 2"},
			{"hourly", "per: 1h"},
		} {
			policy := fmt.Sprintf(`{name: p, mode: soft, limits: [{name: fast, algorithm: %s, rate: 20, per: 1s},
				{name: slow, rate: 10000, %s}]}`, algorithm, second.limit)
			for k, hangs := range []bool{false, true} {
				if j != (i+k)%3 && !testutil.Soaking() { // each algorithm still meets both failures
					continue
				}
				processes := 1 + rng.IntN(4)
				from := 5*time.Second + time.Duration(rng.IntN(1000))*time.Millisecond
				until := from + 2*time.Minute + time.Duration(rng.IntN(5000))*time.Millisecond
				play := func(t *testing.T) {
					store := rltest.New(t, policy, rltest.Running())
					o := outage{from: time.Now().Add(from), until: time.Now().Add(until), hangs: hangs}
					allowed := takeThroughOutage(t, store, o, processes)
					d, err := store.Client().Peek(t.Context(), "p", "k")
					testutil.Must(t, err)
					if second.name != "hourly" {
						testutil.Equal(t, "takes that the quota counts", 10000-d.Limits[1].Remaining, allowed)
					}
				}
				name := fmt.Sprintf("%s/%s/hangs=%v/processes=%d", algorithm, second.name, hangs, processes)
				t.Run(name, func(t *testing.T) { synctest.Test(t, play) })
			}
		}
	}
}

// stoppedStore misses the time of an outage, like a cluster whose nodes were all down.
func stoppedStore(store *rltest.Store, o outage) roundTripper {
	var mu sync.Mutex
	var advanced time.Duration
	start := time.Now()
	return func(r *http.Request) (*http.Response, error) {
		mu.Lock()
		uptime := min(time.Since(start), o.from.Sub(start)) + max(0, time.Since(o.until))
		store.Advance(uptime - advanced)
		advanced = uptime
		mu.Unlock()
		return store.RoundTrip(r)
	}
}

func TestASoftKeyWithinItsWindowIsNotDeniedAfterAllNodesWereDown(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for _, algorithm := range []string{"sliding_window", "first_use_window"} {
		for _, hangs := range []bool{false, true} {
			policy := fmt.Sprintf(`{name: p, mode: soft, limits: [{algorithm: %s, rate: 290, per: 20s}]}`, algorithm)
			from := 45*time.Second + time.Duration(rng.IntN(10_000))*time.Millisecond
			play := func(t *testing.T) {
				o := outage{from: time.Now().Add(from), until: time.Now().Add(from + 10*time.Second), hangs: hangs}
				takeThroughOutage(t, stoppedStore(rltest.New(t, policy), o), o, 1)
			}
			t.Run(fmt.Sprintf("%s/hangs=%v", algorithm, hangs), func(t *testing.T) { synctest.Test(t, play) })
		}
	}
}

// silentLink loses the requests or the replies of an outage. Their callers wait for its end.
type silentLink struct {
	store       http.RoundTripper
	losesReply  bool
	from, until time.Time
	batches     atomic.Int64 // sent during the outage
}

func (l *silentLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Before(l.from) || !time.Now().Before(l.until) {
		return l.store.RoundTrip(r)
	}
	if r.URL.Path == "/v1/take/batch" {
		l.batches.Add(1)
	}
	if l.losesReply {
		_, _ = l.store.RoundTrip(r)
	} else if r.Body != nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
	_ = backoff.Sleep(r.Context(), time.Until(l.until))
	return nil, cmp.Or(r.Context().Err(), io.ErrUnexpectedEOF)
}

// softQuota is a client of a soft quota of 20, whose link becomes unresponsive at once.
type softQuota struct {
	*client.Client
	t       *testing.T
	store   *rltest.Store
	link    *silentLink
	allowed atomic.Int64
}

func newSoftQuota(t *testing.T, losesReply bool, outage time.Duration) *softQuota {
	const policy = `{name: p, mode: soft, limits: [{algorithm: fixed_window, rate: 20, per: month, keep: 2}]}`
	q := &softQuota{t: t, store: rltest.New(t, policy, rltest.Running())}
	q.link = &silentLink{store: q.store, losesReply: losesReply, from: time.Now().Add(time.Second)}
	q.link.until = q.link.from.Add(outage)
	q.Client = newClient(t, []string{"http://localhost"}, withTransport(q.link), client.WithOnlyEndpoints(),
		client.WithClock(virtualClock{time.Now()}), client.WithTimeout(2*time.Second))
	_, err := q.Take(t.Context(), "p", "other", 1)
	testutil.Must(t, err)
	time.Sleep(time.Until(q.link.from))
	return q
}

// take begins n takes, each a gap after the last, and waits for them.
func (q *softQuota) take(n int, gap time.Duration) {
	var callers sync.WaitGroup
	for range n {
		callers.Go(func() {
			d, err := q.Take(q.t.Context(), "p", "k", 1)
			if err != nil {
				q.t.Error(err)
			} else if d.Allowed {
				q.allowed.Add(1)
			}
		})
		time.Sleep(gap)
	}
	callers.Wait()
}

func (q *softQuota) billed() int64 {
	state, err := q.store.Client().Peek(q.t.Context(), "p", "k")
	testutil.Must(q.t, err)
	return state.Limits[0].Used
}

func TestASoftTakeThatTimesOutCountsOnce(t *testing.T) {
	for _, losesReply := range []bool{false, true} {
		// Without a gap, the cluster and the bucket see the takes in different orders. With the longest, later takes
		// pass those that still wait.
		for _, gap := range []time.Duration{0, 30 * time.Millisecond, 120 * time.Millisecond} {
			for _, takes := range []int{7, 40} {
				t.Run(fmt.Sprintf("losesReply=%v/gap=%v/takes=%d", losesReply, gap, takes), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						q := newSoftQuota(t, losesReply, time.Minute)
						q.take(takes, gap)
						time.Sleep(time.Until(q.link.until) + 5*time.Second)
						testutil.Equal(t, "billed after the outage", q.billed(), min(20, int64(takes)))
						q.take(30, time.Second)
						testutil.Must(t, q.Close())
						testutil.Equal(t, "allowed in all", q.allowed.Load(), 20)
						testutil.Equal(t, "billed in all", q.billed(), 20)
					})
				})
			}
		}
	}
}

func TestASoftTakeIsNotReportedIfTheStoreMayHaveForgottenIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSoftQuota(t, true, 11*time.Minute)
		q.take(5, 0) // they time out
		q.take(3, 0) // they never leave the process
		time.Sleep(time.Until(q.link.until) + 5*time.Second)
		testutil.Equal(t, "billed", q.billed(), 8)
	})
}

func TestDoubtsCostAnOutageNoRequestsAndCloseNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newSoftQuota(t, false, time.Hour)
		q.take(15, 100*time.Millisecond)
		before := q.link.batches.Load()
		time.Sleep(time.Minute)
		testutil.Between(t, "batches in a minute, for the breaker alone", q.link.batches.Load()-before, 1, 30)
		start := time.Now()
		testutil.Must(t, q.Close())
		testutil.Equal(t, "the time to close", time.Since(start), 0)
	})
}

// An edge's callers do this.
func TestASoftTakeCountsOnceIfItsCallerLeavesAndRepeatsItsDisposableID(t *testing.T) {
	for _, losesReply := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			q := newSoftQuota(t, losesReply, time.Minute)
			id := client.RequestID(api.DisposableID + "1")
			ctx, leave := context.WithCancel(t.Context())
			time.AfterFunc(300*time.Millisecond, leave)
			if _, err := q.Take(ctx, "p", "k", 1, id); !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Fatalf("got %v, want an unknown outcome", err)
			}
			q.take(1, 0) // times out, so the retry isn't sent
			d, err := q.Take(t.Context(), "p", "k", 1, id)
			testutil.Must(t, err)
			testutil.Equal(t, "the source", string(d.Source), api.SourceSoft)
			time.Sleep(time.Until(q.link.until) + 5*time.Second)
			testutil.Must(t, q.Close())
			testutil.Equal(t, "billed", q.billed(), 2)
		})
	}
}

// Only cancellations occur, so the breaker stays closed for longer than all rounds of probes for a batch would take.
func TestACanceledSoftTakeIsSettledAfterAnOutageThatLeavesTheBreakerClosed(t *testing.T) {
	withWired(t, true, func(t *testing.T, w *wired) {
		c := stalledClient(w, "{mode: soft, limits: ["+billedLimit+"]}", 0,
			client.WithTimeout(time.Minute), client.WithClock(virtualClock{time.Now()}))
		loseRequestsFor(w, 3*time.Minute)
		id := client.RequestID(api.DisposableID + "1")
		_, err := c.Take(canceledAfter(t.Context(), 300*time.Millisecond), "p", "k", 1, id)
		wantError(t, "the first attempt", err, client.ErrOutcomeUnknown, context.Canceled)
		time.Sleep(90 * time.Second)
		d, err := c.Take(t.Context(), "p", "k", 1, id)
		testutil.Must(t, err)
		testutil.Equal(t, "the source of the retry", string(d.Source), api.SourceSoft)
		time.Sleep(2 * time.Minute)
		wantBalances(t, w, "[8]")
	})
}
