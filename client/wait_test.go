package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const providerPolicies = `
name: provider
limits: [{rate: 1, per: 1s, burst: 1}]
---
name: slots
limits: [{algorithm: concurrency, max: 1}]
---
name: two-slots
limits: [{algorithm: concurrency, max: 2}]`

// withProvider runs a test in fake time. The key jobs of the policy provider has just been used.
func withProvider(t *testing.T, test func(t *testing.T, c *client.Client, link *link, store *rltest.Store)) {
	withStore(t, providerPolicies, func(t *testing.T, store *rltest.Store) {
		link := &link{next: store}
		c := newClient(t, []string{"http://rltest"}, withTransport(link))
		_, err := c.TakeAndWait(t.Context(), "provider", "jobs", 1, time.Minute)
		testutil.Must(t, err)
		test(t, c, link, store)
	})
}

func TestASleeperGivesItsTurnBackHoweverItEnds(t *testing.T) {
	for name, test := range map[string]struct {
		delay  time.Duration // of the take's response
		closes bool
		want   error
	}{
		"canceled in its sleep": {want: context.Canceled},
		"canceled on its way":   {delay: 200 * time.Millisecond, want: context.Canceled},
		"closed in its sleep":   {closes: true, want: client.ErrClosed},
		"closed on its way":     {delay: 200 * time.Millisecond, closes: true, want: client.ErrClosed},
	} {
		withProvider(t, func(t *testing.T, c *client.Client, link *link, store *rltest.Store) {
			start := time.Now()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			link.back.Store(int64(test.delay))
			time.AfterFunc(100*time.Millisecond, func() {
				if test.closes {
					c.Close()
				} else {
					cancel()
				}
			})
			_, err := c.TakeAndWait(ctx, "provider", "jobs", 1, time.Minute)
			testutil.ErrorIs(t, name, err, test.want)
			if !test.closes { // the turn goes back when the response has arrived
				testutil.Equal(t, name+": the time of the call", time.Since(start), 100*time.Millisecond)
				time.Sleep(test.delay)
			}
			_, err = store.Client().TakeAndWait(t.Context(), "provider", "jobs", 1, time.Minute)
			testutil.Must(t, err)
			testutil.Equal(t, name+": the next turn", time.Since(start), time.Second)
		})
	}
}

func TestASlowResponseDoesNotDelayATurn(t *testing.T) {
	withProvider(t, func(t *testing.T, c *client.Client, link *link, store *rltest.Store) {
		start := time.Now()
		link.back.Store(int64(200 * time.Millisecond))
		_, err := c.TakeAndWait(t.Context(), "provider", "jobs", 1, time.Minute)
		testutil.Must(t, err)
		testutil.Equal(t, "the turn", time.Since(start), time.Second)
	})
}

func TestCallsWaitForAPermitInOrderAndOnlyOneAsks(t *testing.T) {
	withProvider(t, func(t *testing.T, c *client.Client, link *link, store *rltest.Store) {
		held, err := store.Client().Acquire(t.Context(), "slots", "k")
		testutil.Must(t, err)
		order := make(chan int, 100)
		var calls sync.WaitGroup
		for i := range cap(order) {
			calls.Go(func() {
				p, err := c.Acquire(t.Context(), "slots", "k", client.MaxWait(time.Minute))
				testutil.Must(t, err)
				order <- i
				testutil.Must(t, p.Release(t.Context()))
			})
			synctest.Wait()
		}
		start, before := time.Now(), link.requests.Load()
		late, err := c.Acquire(t.Context(), "slots", "k", client.MaxWait(time.Second))
		testutil.Equal(t, "a call whose time is up", fmt.Sprint(late.Allowed, time.Since(start), err), "false 1s <nil>")
		testutil.Between(t, "the requests in that second", link.requests.Load()-before, 1, 25)

		testutil.Must(t, held.Release(t.Context()))
		calls.Wait()
		testutil.Between(t, "the time until all have had a permit", time.Since(start), time.Second, 2*time.Second)
		for i := range cap(order) {
			testutil.Equal(t, "the next call", <-order, i)
		}
	})
}

func TestAWaitForAPermitBacksOffButMissesNoRelease(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		isLocal                  bool
		release, maxWait, latest time.Duration
	}{
		"in this process":       {true, 8000 * ms, time.Minute, 8000 * ms},
		"elsewhere":             {false, 8000 * ms, time.Minute, 9000 * ms},
		"elsewhere and soon":    {false, 120 * ms, time.Minute, 280 * ms},
		"just before a timeout": {false, 7900 * ms, 8000 * ms, 8000 * ms},
	} {
		withProvider(t, func(t *testing.T, c *client.Client, link *link, store *rltest.Store) {
			holder := store.Client()
			if tc.isLocal {
				holder = c
			}
			held, err := holder.Acquire(t.Context(), "slots", "k")
			testutil.Must(t, err)
			start, before := time.Now(), link.requests.Load()
			time.AfterFunc(tc.release, func() { held.Release(t.Context()) })
			p, err := c.Acquire(t.Context(), "slots", "k", client.MaxWait(tc.maxWait))
			testutil.Must(t, err)
			testutil.Equal(t, name, p.Allowed, true)
			testutil.Between(t, name+": the wait", time.Since(start), tc.release, tc.latest)
			testutil.Between(t, name+": the requests", link.requests.Load()-before, 2, 20)
		})
	}
}

func TestClientsThatShareAPermitAllGetIt(t *testing.T) {
	const job = 100 * time.Millisecond
	for _, policy := range []string{"slots", "two-slots"} {
		withStore(t, providerPolicies, func(t *testing.T, store *rltest.Store) {
			if policy == "two-slots" { // the first permit to expire is always this one
				_, err := store.Client().Acquire(t.Context(), policy, "k")
				testutil.Must(t, err)
			}
			var served, denied atomic.Int64
			var workers sync.WaitGroup
			end := time.Now().Add(200 * job)
			for range 6 {
				c := store.Client()
				workers.Go(func() {
					for time.Now().Before(end) {
						p, err := c.Acquire(t.Context(), policy, "k", client.MaxWait(10*time.Second))
						testutil.Must(t, err)
						if !p.Allowed {
							denied.Add(1)
							continue
						}
						served.Add(1)
						time.Sleep(job)
						testutil.Must(t, p.Release(t.Context()))
						time.Sleep(job)
					}
				})
			}
			workers.Wait()
			testutil.Equal(t, policy+": denied jobs", denied.Load(), 0)
			testutil.Between(t, policy+": served jobs", served.Load(), 172, 206)
		})
	}
}

func TestAWaitBacksOffOnlyWhileThePermitStaysHeld(t *testing.T) {
	for name, tc := range map[string]struct {
		every       time.Duration
		isRenewed   bool
		least, most int64 // requests in 30 seconds
	}{
		"handed over": {every: 100 * time.Millisecond, least: 450, most: 600},
		"renewed":     {every: 10 * time.Second, isRenewed: true, least: 30, most: 55},
	} {
		withProvider(t, func(t *testing.T, c *client.Client, link *link, store *rltest.Store) {
			holder := store.Client()
			held, err := holder.Acquire(t.Context(), "slots", "k")
			testutil.Must(t, err)
			end, before := time.Now().Add(30*time.Second), link.requests.Load()
			var waiter sync.WaitGroup
			waiter.Go(func() { c.Acquire(t.Context(), "slots", "k", client.MaxWait(time.Until(end))) })
			for time.Now().Before(end) {
				time.Sleep(tc.every)
				synctest.Wait() // so that the waiter can't slip in
				if tc.isRenewed {
					testutil.Must(t, held.Renew(t.Context(), 30*time.Second))
					continue
				}
				testutil.Must(t, held.Release(t.Context()))
				held, err = holder.Acquire(t.Context(), "slots", "k")
				testutil.Must(t, err)
			}
			waiter.Wait()
			testutil.Between(t, name+": the requests", link.requests.Load()-before, tc.least, tc.most)
		})
	}
}
