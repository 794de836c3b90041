package client_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// outageLink is a client's clock, and its way to a store that is down for some time.
type outageLink struct {
	store       http.RoundTripper
	start       time.Time
	from, until time.Duration
	hangs       bool // otherwise, the store refuses connections
}

func (l outageLink) Now() time.Duration { return time.Since(l.start) }

func (l outageLink) AfterFunc(d time.Duration, f func()) (stop func()) {
	timer := time.AfterFunc(d, f)
	return func() { timer.Stop() }
}

func (l outageLink) RoundTrip(r *http.Request) (*http.Response, error) {
	delay := 2 * time.Millisecond
	if l.from <= l.Now() && l.Now() < l.until {
		if !l.hangs {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		delay = l.until - l.Now()
	}
	select {
	case <-time.After(delay):
		return l.store.RoundTrip(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// takeThroughOutage makes 12 takes a second until well after the outage. It returns how many were allowed.
func (l outageLink) takeThroughOutage(t *testing.T, processes int) int64 {
	var allowed atomic.Int64
	var callers sync.WaitGroup
	for range processes {
		c, err := client.New([]string{"http://localhost"},
			client.WithHTTPClient(&http.Client{Transport: l}), client.WithClock(l), client.WithOnlyEndpoints())
		testutil.Must(t, err)
		callers.Go(func() {
			defer c.Close()
			for l.Now() < l.until+15*time.Second {
				d, err := c.Take(t.Context(), "p", "k", 1)
				if err != nil || !d.Allowed {
					t.Errorf("outage from %v to %v: denied at %v by %q: %v", l.from, l.until, l.Now(), d.Source, err)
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
					link := outageLink{store, time.Now(), from, until, hangs}
					allowed := link.takeThroughOutage(t, processes)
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
type stoppedStore struct {
	*rltest.Store
	link *outageLink

	mu     sync.Mutex
	uptime time.Duration
}

func (s *stoppedStore) RoundTrip(r *http.Request) (*http.Response, error) {
	s.mu.Lock()
	uptime := min(s.link.Now(), s.link.from) + max(0, s.link.Now()-s.link.until)
	s.Advance(uptime - s.uptime)
	s.uptime = uptime
	s.mu.Unlock()
	return s.Store.RoundTrip(r)
}

func TestASoftKeyWithinItsWindowIsNotDeniedAfterAllNodesWereDown(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for _, algorithm := range []string{"sliding_window", "first_use_window"} {
		for _, hangs := range []bool{false, true} {
			policy := fmt.Sprintf(`{name: p, mode: soft, limits: [{algorithm: %s, rate: 290, per: 20s}]}`, algorithm)
			from := 45*time.Second + time.Duration(rng.IntN(10_000))*time.Millisecond
			play := func(t *testing.T) {
				link := outageLink{start: time.Now(), from: from, until: from + 10*time.Second, hangs: hangs}
				link.store = &stoppedStore{Store: rltest.New(t, policy), link: &link}
				link.takeThroughOutage(t, 1)
			}
			t.Run(fmt.Sprintf("%s/hangs=%v", algorithm, hangs), func(t *testing.T) { synctest.Test(t, play) })
		}
	}
}
