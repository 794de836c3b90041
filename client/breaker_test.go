package client_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// In an outage, the first call waits for its timeout, and the others fail at once. After the outage, the
// client finds the store by itself.
func TestBreakerFailsCallsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, rules, rltest.Running())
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
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 3, 1)
		const timeout = 5 * time.Second
		c := f.client(t, client.WithTimeout(timeout))
		defer c.Close()
		mustTake(t, c, "api", "k")
		f.inject(func(int, *wire.Batch) *fault { return &fault{wait: make(chan struct{})} })
		began := time.Now()
		for i := range 1000 {
			_, err := c.Take(t.Context(), "new", "k", 1)
			if !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Fatalf("take %d: got %v, want ErrUnavailable or ErrOutcomeUnknown", i, err)
			}
		}
		if d := time.Since(began); d > 2*timeout {
			t.Errorf("a thousand calls took %v, want at most %v", d, 2*timeout)
		}
	})
}

func TestImpatientCallersDoNotOpenTheBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 1, 1)
		var logged bytes.Buffer
		c := f.client(t, client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		expectAllowed(t, c, "k")
		f.inject(func(int, *wire.Batch) *fault {
			committed := make(chan struct{})
			time.AfterFunc(20*time.Millisecond, func() { close(committed) })
			return &fault{wait: committed}
		})
		for range 500 {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			go c.Take(ctx, "api", "k", 1)
			time.Sleep(3 * time.Millisecond)
		}
		c.Close()
		synctest.Wait()
		testutil.Equal(t, "log", logged.String(), "")
	})
}

func TestBreakerStaysOpenIfOnlyReservationsHaveFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := rltest.New(t, apiPolicy, rltest.Running())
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
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 3, 1)
		f.setLeader(1, -1)
		takeWithin(time.Millisecond, f.client(t), "k")
		time.Sleep(10 * time.Second)
		if n := f.batchCount(); n < 20 || n > 100 {
			t.Errorf("got %d probes in 10s, want 20 to 100", n)
		}
	})
}

func TestAbandonedRequestsKeepTheirConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 1, 1)
		c := f.client(t, withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			resp, err := f.RoundTrip(r)
			if time.Sleep(20 * time.Millisecond); r.Context().Err() != nil {
				t.Error("the request was canceled")
			}
			return resp, err
		})))
		expectAllowed(t, c, "k")
		takeWithin(10*time.Millisecond, c, "k")
		time.Sleep(time.Second)
	})
}

func TestBreakerFailsCallsWithExternalLimitsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 3, 1)
		c := f.client(t)
		f.inject(func(int, *wire.Batch) *fault { return &fault{wait: make(chan struct{})} })
		c.Take(t.Context(), "api", "k", 1) // opens the breaker
		start := time.Now()
		policy := wire.External(wire.EnvoyPolicy, wire.LimitInfo{Rate: 1, PerNS: int64(time.Second), Burst: 1})
		answer := c.Decide(t.Context(), []wire.Call{{Policy: policy, Op: wire.Op{Key: "k", Cost: 1}}})[0]
		testutil.Equal(t, "unavailable", errors.Is(answer.Err, client.ErrUnavailable), true)
		testutil.Equal(t, "wait", time.Since(start), 0)
	})
}
