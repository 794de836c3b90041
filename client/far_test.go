package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/pace"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const farPolicies = `
{name: api, limits: [{rate: 1000000, per: 1s}]}
---
{name: leased, mode: leased, lease_ttl: 10s, limits: [{rate: 1, per: 1h, burst: 100000}]}
---
{name: soft, mode: soft, limits: [{rate: 1, per: 1h, burst: 100000}]}`

// connect returns a client that has had time to measure the link.
func connect(t *testing.T, s *rltest.Store, trip, busy time.Duration, opts ...client.Option) (*client.Client, *link) {
	l := &link{next: s, busy: busy, cancelable: true}
	l.setRoundTrip(trip)
	c := newClient(t, []string{"n0"}, append(opts, withTransport(l))...)
	wantAllowed(t, c, "k")
	time.Sleep(4 * trip)
	return c, l
}

// slowest starts n calls, evenly spread over a period, and returns the time that the slowest one took.
func slowest(n int, period time.Duration, call func()) time.Duration {
	var calls sync.WaitGroup
	var mu sync.Mutex
	var longest time.Duration
	for range n {
		calls.Go(func() {
			start := time.Now()
			call()
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(start))
		})
		time.Sleep(period / time.Duration(n))
	}
	calls.Wait()
	return longest
}

func TestAFarTakeNeedsOneRoundTrip(t *testing.T) {
	for _, trip := range []time.Duration{80 * time.Millisecond, 300 * time.Millisecond} {
		withStore(t, farPolicies, func(t *testing.T, s *rltest.Store) {
			c, l := connect(t, s, trip, time.Millisecond)
			for _, calls := range []int{1, 20, 1500} {
				if took := slowest(calls, 3*trip, func() { wantAllowed(t, c, "k") }); took > trip*11/10+l.busy {
					t.Errorf("one of %d takes needed %v at a round trip of %v", calls, took, trip)
				}
			}
			testutil.Between(t, "most batches in flight", l.maxInFlight, 10, pace.Usual)

			took := slowest(100, trip, func() { // these can't share a batch
				_, err := c.TakeBatch(t.Context(), []client.Request{{Policy: "api", Key: "k"}}, client.Atomic())
				wantError(t, "an atomic batch", err)
			})
			testutil.Equal(t, "slowest atomic batch", took, trip+l.busy)
		})
	}
}

func TestASlowStoreGetsFewBatches(t *testing.T) {
	for trip, want := range map[time.Duration]int{time.Millisecond: 1, 80 * time.Millisecond: 20} {
		withStore(t, farPolicies, func(t *testing.T, s *rltest.Store) {
			c, l := connect(t, s, trip, 400*time.Millisecond)
			slowest(400, 2*time.Second, func() { wantAllowed(t, c, "k") })
			testutil.Equal(t, fmt.Sprint("most batches in flight at ", trip), l.maxInFlight, want)
		})
	}
}

func TestBatchingFollowsChangesInDistance(t *testing.T) {
	withStore(t, farPolicies, func(t *testing.T, s *rltest.Store) {
		c, l := connect(t, s, time.Millisecond, time.Millisecond)
		for _, step := range []struct {
			trip     time.Duration
			inFlight int
		}{{80 * time.Millisecond, 13}, {300 * time.Millisecond, 13}, {time.Millisecond / 2, 1}} {
			l.setRoundTrip(step.trip)
			slowest(10, time.Minute, func() { wantAllowed(t, c, "k") })
			l.maxInFlight = 0
			slowest(200, 2*step.trip, func() { wantAllowed(t, c, "k") })
			testutil.Equal(t, fmt.Sprint("most batches in flight at ", step.trip), l.maxInFlight, step.inFlight)
		}
	})
}

func TestAFarClientKeepsAKeysRequestsInOrderAndSettlesOnClose(t *testing.T) {
	for _, policy := range []string{"leased", "soft"} {
		withStore(t, farPolicies, func(t *testing.T, s *rltest.Store) {
			c, l := connect(t, s, 300*time.Millisecond, 0, client.WithTimeout(700*time.Millisecond))
			slowest(600, 6*time.Second, func() { mustTake(t, c, policy, "k") })
			l.setRoundTrip(1600 * time.Millisecond) // it takes this long to connect and get through
			c.Close()
			testutil.Equal(t, "most lease requests or syncs in flight", l.maxAsking, 1)
			state, err := s.Client().Peek(t.Context(), policy, "k")
			testutil.Must(t, err)
			testutil.Equal(t, policy+" tokens spent", state.Limit-state.Remaining, 600)
		})
	}
}

func TestImpatientCallersDontMakeAFarShardLookDown(t *testing.T) {
	withStore(t, farPolicies, func(t *testing.T, s *rltest.Store) {
		c, _ := connect(t, s, 300*time.Millisecond, 0, client.WithTimeout(400*time.Millisecond))
		wantAllowed(t, c, "k")
		time.Sleep(time.Second)
		wantError(t, "an impatient take", takeWithin(250*time.Millisecond, c, "k"),
			client.ErrOutcomeUnknown, context.DeadlineExceeded)
		wantAllowed(t, c, "k")
	})
}
