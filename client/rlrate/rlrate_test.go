package rlrate_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlrate"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// limiter has the methods that rate.Limiter and rlrate.Limiter share.
type limiter interface {
	Allow() bool
	AllowN(t time.Time, n int) bool
	Wait(ctx context.Context) error
	WaitN(ctx context.Context, n int) error
	Burst() int
	Tokens() float64
	TokensAt(t time.Time) float64
}

type reservation interface {
	OK() bool
	Delay() time.Duration
	DelayFrom(t time.Time) time.Duration
	Cancel()
	CancelAt(t time.Time)
}

// reserver has the shared methods that return types of the packages.
type reserver[R reservation, L ~float64] interface {
	Reserve() R
	ReserveN(t time.Time, n int) R
	Limit() L
}

var (
	_ limiter                                 = (*rate.Limiter)(nil)
	_ limiter                                 = (*rlrate.Limiter)(nil)
	_ reserver[*rate.Reservation, rate.Limit] = (*rate.Limiter)(nil)
	_ reserver[*rlrate.Reservation, float64]  = (*rlrate.Limiter)(nil)
)

const tenPerSecond = "name: api\nlimits: [{rate: 10, per: 1s}]"

func TestAllowTakesAllTokensOrNone(t *testing.T) {
	l := rlrate.New(rltest.New(t, tenPerSecond).Client(), "api", "k")
	testutil.Equal(t, "Allow", l.Allow(), true)
	testutil.Equal(t, "AllowN(4)", l.AllowN(time.Now(), 4), true)
	testutil.Equal(t, "AllowN(6)", l.AllowN(time.Now(), 6), false)
	testutil.Equal(t, "AllowN(0)", l.AllowN(time.Now(), 0), true)
	testutil.Equal(t, "Tokens", l.Tokens(), 5)
	testutil.Equal(t, "TokensAt", l.TokensAt(time.Now().Add(time.Hour)), 5)
	testutil.Equal(t, "Burst", l.Burst(), 10)
	testutil.Equal(t, "Limit", l.Limit(), 10)
}

func TestCanceledReservationsAreRefundedOnce(t *testing.T) {
	l := rlrate.New(rltest.New(t, tenPerSecond).Client(), "api", "k")
	l.AllowN(time.Now(), 5)
	r := l.ReserveN(time.Now(), 5)
	testutil.Equal(t, "OK", r.OK(), true)
	testutil.Equal(t, "Delay", r.Delay(), 0)
	testutil.Equal(t, "DelayFrom", r.DelayFrom(time.Now()), 0)
	testutil.Equal(t, "Tokens", l.Tokens(), 0)
	later := l.ReserveN(time.Now(), 5)
	if d := later.Delay(); !later.OK() || d <= 0 || d > 500*time.Millisecond {
		t.Errorf("future tokens: got OK=%v, delay %v; want true, up to 500ms", later.OK(), later.Delay())
	}
	later.Cancel()
	if none := l.ReserveN(time.Now(), 11); none.OK() || none.Delay() != rlrate.InfDuration {
		t.Errorf("more than the burst: got OK=%v, delay %v; want false, InfDuration", none.OK(), none.Delay())
	} else {
		none.Cancel()
	}
	r.Cancel()
	r.CancelAt(time.Now())
	if l.Tokens() != 5 {
		t.Errorf("%v tokens after cancelling, want 5", l.Tokens())
	}
	l.ReserveN(time.Now(), 0).Cancel()
}

func TestLimitCountsAMonthAs31Days(t *testing.T) {
	c := rltest.New(t, "name: m\nlimits: [{algorithm: fixed_window, rate: 2678400, per: month}]").Client()
	if got := rlrate.New(c, "m", "k").Limit(); got != 1 {
		t.Errorf("2,678,400 a month are %v a second, want 1", got)
	}
}

func TestWaitBlocksOnlyIfItCanSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := rlrate.New(rltest.New(t, tenPerSecond, rltest.Running()).Client(), "api", "k")
		start := time.Now()
		if err := l.WaitN(t.Context(), 10); err != nil || time.Since(start) != 0 {
			t.Fatalf("got %v, %v; want success at once", err, time.Since(start))
		}
		if err := l.WaitN(t.Context(), 11); !errors.Is(err, client.ErrCostExceedsBurst) {
			t.Errorf("got %v, want ErrCostExceedsBurst", err)
		}
		// If the context would end too early, it fails at once and takes nothing.
		short, cancel := context.WithTimeout(t.Context(), 99*time.Millisecond)
		defer cancel()
		if err := l.Wait(short); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 0 {
			t.Errorf("got %v, %v; want DeadlineExceeded at once", err, time.Since(start))
		}
		err := l.WaitN(t.Context(), 3)
		if err != nil || time.Since(start) < 300*time.Millisecond || time.Since(start) > 400*time.Millisecond {
			t.Errorf("got %v, %v; want success after 300ms to 400ms", err, time.Since(start))
		}
		if err := l.WaitN(t.Context(), 0); err != nil {
			t.Error(err)
		}
	})
}

// synctest makes sure that the take was answered before the context ends.
func TestWaitRefundsWhenContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, tenPerSecond, rltest.Running())
		l := rlrate.New(store.Client(), "api", "k")
		testutil.Must(t, l.WaitN(t.Context(), 10))
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- l.WaitN(ctx, 10) }()
		synctest.Wait()
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
		// Without the refund, this would take two seconds.
		start := time.Now()
		if err := l.WaitN(t.Context(), 10); err != nil || time.Since(start) != time.Second {
			t.Errorf("got %v, %v; want success after 1s", err, time.Since(start))
		}
	})
}

func TestLimiterDeniesWithoutStore(t *testing.T) {
	store := rltest.New(t, tenPerSecond)
	store.SetOutage(rltest.NoLeader)
	l := rlrate.New(store.Client(client.WithTimeout(50*time.Millisecond)), "api", "k")
	testutil.Equal(t, "Allow", l.Allow(), false)
	testutil.Equal(t, "Reserve", l.Reserve().OK(), false)
	testutil.Equal(t, "Burst", l.Burst(), 0)
	testutil.Equal(t, "Limit", l.Limit(), 0)
	testutil.Equal(t, "Tokens", l.Tokens(), 0)
	if err := l.Wait(t.Context()); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
}

func TestWaitWithAnEndedContextTakesNothing(t *testing.T) {
	store := rltest.New(t, "name: soft\nlimits: [{rate: 1, per: 24h, burst: 10}]\nmode: soft")
	l := rlrate.New(store.Client(), "soft", "k")
	if !l.Allow() {
		t.Fatal("the first take was denied")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.WaitN(ctx, 5); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want Canceled", err)
	}
	if !l.AllowN(time.Time{}, 9) {
		t.Error("the canceled wait took tokens")
	}
}

func TestLimiterUsesLeasesAndSoftBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, `
name: leased
limits: [{rate: 100, per: 1s}]
mode: leased
---
name: soft
limits: [{rate: 10, per: 1s}]
mode: soft
`, rltest.Running())
		defer store.Close()
		c := store.Client()
		for _, policy := range []string{"leased", "soft"} {
			l := rlrate.New(c, policy, "k")
			n := 0
			for l.Allow() {
				n++
			}
			if n < 10 || n > 101 {
				t.Errorf("policy %s: %d pass at once, want 10 to 101", policy, n)
			}
			began := time.Now()
			for range 30 {
				testutil.Must(t, l.Wait(t.Context()))
			}
			if d := time.Since(began); d < 250*time.Millisecond || d > 4*time.Second {
				t.Errorf("policy %s: 30 waits took %v, want 250ms to 4s", policy, d)
			}
			time.Sleep(2 * time.Second)
			r := l.Reserve()
			if !r.OK() || r.Delay() != 0 {
				t.Errorf("policy %s: %v after %v, want OK without a delay", policy, r.OK(), r.Delay())
			}
			r.Cancel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if err := l.WaitN(ctx, 1000); err == nil {
				t.Errorf("policy %s: a wait for more than the burst succeeded", policy)
			}
			cancel()
		}
	})
}

func TestWaitFailsAtItsDeadlineDespiteAFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, "{name: open, on_unavailable: open, limits: [{rate: 1, per: 1h}]}")
		l := rlrate.New(s.Client(), "open", "k")
		l.Allow()
		s.SetOutage(rltest.NoLeader) // so that the deadline passes during the take
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := l.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want DeadlineExceeded", err)
		}
	})
}

func TestWaitKeepsItsPaceInAnOutage(t *testing.T) {
	for _, policy := range []string{
		"limits: [{rate: 1, per: 10s, burst: 3}], on_unavailable: local",
		"limits: [{rate: 1, per: 10s, burst: 3}], on_unavailable: local, mode: leased",
		"limits: [{rate: 1, per: 10s, burst: 3}], mode: soft",
		"limits: [{rate: 3, per: 20s, algorithm: fixed_window}], on_unavailable: local", // one wait per window
	} {
		synctest.Test(t, func(t *testing.T) {
			s := rltest.New(t, "{name: api, "+policy+"}", rltest.Running())
			l := rlrate.New(s.Client(), "api", "k")
			testutil.Must(t, l.WaitN(t.Context(), 3))
			s.SetOutage(rltest.NoLeader)
			start := time.Now()
			for range 5 {
				if err := l.WaitN(t.Context(), 2); err != nil {
					t.Errorf("%s: %v", policy, err)
					return
				}
			}
			testutil.Equal(t, policy+": five waits", time.Since(start).Round(time.Second), 100*time.Second)

			short, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if err := l.WaitN(short, 2); !errors.Is(err, context.DeadlineExceeded) || short.Err() != nil {
				t.Errorf("%s: got %v, want DeadlineExceeded before the deadline", policy, err)
			}
			l.ReserveN(time.Now(), 2).Cancel()
			testutil.Equal(t, policy+": delay", l.ReserveN(time.Now(), 2).Delay().Round(time.Second), 20*time.Second)
		})
	}
}
