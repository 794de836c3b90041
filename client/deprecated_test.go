package client_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const tenPerSecond = "{name: api, on_unavailable: open, limits: [{rate: 10, per: 1s}]}"

func TestTheOldLimiterAllowsAndReserves(t *testing.T) {
	withStore(t, tenPerSecond, func(t *testing.T, s *rltest.Store) {
		l := s.Client().Limiter("api", "k")
		testutil.Equal(t, "the burst", l.Burst(), 10)
		testutil.Equal(t, "the rate", l.Limit(), 10)
		testutil.Equal(t, "1 of 10 is allowed", l.Allow(), true)
		testutil.Equal(t, "10 of 9 are allowed", l.AllowN(time.Now(), 10), false)
		testutil.Equal(t, "0 are allowed", l.AllowN(time.Now(), 0), true)
		testutil.Equal(t, "the delay for a token that is there", l.Reserve().Delay(), 0)

		r := l.ReserveN(time.Now(), 10)
		testutil.Equal(t, "the delay for 10 of 8", r.DelayFrom(time.Now()), 200*time.Millisecond)
		r.Cancel()
		r.CancelAt(time.Now())
		testutil.Equal(t, "the tokens after canceling twice", l.TokensAt(time.Now()), 8)

		r = l.ReserveN(time.Now(), 11)
		r.Cancel()
		testutil.Equal(t, "more than the burst is OK", r.OK(), false)
		testutil.Equal(t, "its delay", r.Delay(), client.InfDuration)
		testutil.Equal(t, "the tokens after canceling that", l.Tokens(), 8)
	})
}

func TestTheOldLimiterWaitsOnlyIfItCanSucceed(t *testing.T) {
	withStore(t, tenPerSecond, func(t *testing.T, s *rltest.Store) {
		l, start := s.Client().Limiter("api", "k"), time.Now()
		within := func(d time.Duration) context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			t.Cleanup(cancel)
			return ctx
		}
		testutil.Must(t, l.WaitN(t.Context(), 10))
		wantError(t, "more than the burst", l.WaitN(t.Context(), 11), client.ErrCostExceedsBurst)
		wantError(t, "a deadline that is too early", l.Wait(within(99*time.Millisecond)), context.DeadlineExceeded)
		testutil.Equal(t, "the time so far", time.Since(start), 0)

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		wantError(t, "a canceled wait", l.WaitN(ctx, 10), context.Canceled)
		testutil.Must(t, l.WaitN(t.Context(), 3))
		testutil.Equal(t, "the wait for 3 tokens, after the refund", time.Since(start), 300*time.Millisecond)

		s.SetOutage(rltest.NoLeader)
		testutil.ErrorIs(t, "a deadline in an outage", l.Wait(within(time.Millisecond)), context.DeadlineExceeded)
	})
}

func TestAHoldIsAReservation(t *testing.T) {
	withStore(t, tenPerSecond, func(t *testing.T, s *rltest.Store) {
		commit := func(h *client.Hold) (client.Settlement, error) { return h.Commit(t.Context(), 3) }
		r, err := s.Client().Reserve(t.Context(), "api", "k", 5)
		testutil.Must(t, err)
		settled, err := commit(r)
		testutil.Must(t, err)
		testutil.Equal(t, "the refund", settled.Refunded, 2)
	})
}

func TestTheRuleLocalFailsTakesOfUnknownPolicies(t *testing.T) {
	withStore(t, apiPolicy, func(t *testing.T, s *rltest.Store) {
		s.SetOutage(rltest.NoLeader)
		_, err := s.Client(client.WithUnavailable(client.Local)).Take(t.Context(), "api", "k", 1)
		testutil.ErrorIs(t, "a take", err, client.ErrUnavailable)
	})
}

func TestWithMaxInFlightLimitsTheBatchesOfAShard(t *testing.T) {
	_, err := client.New([]string{"n0"}, client.WithMaxInFlight(0))
	testutil.ErrorIs(t, "no batches in flight", err, client.ErrInvalidRequest)
	for _, limit := range []int{1, 3} {
		withStore(t, apiPolicy, func(t *testing.T, s *rltest.Store) {
			link := slow(s, 10*time.Millisecond)
			c := newClient(t, []string{"n0"}, client.WithMaxInFlight(limit), withTransport(link))
			mustTake(t, c, "api", "k")
			time.Sleep(time.Second) // the client finds that the cluster is far away, but keeps to the limit
			before := link.requests.Load()
			large := slices.Repeat([]client.Request{{Policy: "api", Key: "k"}}, 1000) // small ones would wait anyway
			var wg sync.WaitGroup
			for range 5 {
				wg.Go(func() {
					_, err := c.TakeBatch(t.Context(), large)
					wantError(t, "a batch", err)
				})
				synctest.Wait()
			}
			testutil.Equal(t, "the batches in flight", link.requests.Load()-before, int64(limit))
			wg.Wait()
		})
	}
}
