package client_test

import (
	"context"
	"fmt"
	"sync"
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
limits: [{algorithm: concurrency, max: 1}]`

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
