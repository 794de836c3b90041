package client_test

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// This needs synctest: on a busy machine, a real deadline may pass before anything was sent.
func TestEndedContextReportsWhetherTheTakeMayBeApplied(t *testing.T) {
	busy := api.NewProblem(api.Overloaded, "too much to do")
	busy.RetryAfter = 10 * time.Second
	for _, tc := range []struct {
		name  string
		fault fault
		hangs bool
		want  error
		not   error
	}{
		{"refused until the end", fault{problem: busy}, false, client.ErrUnavailable, client.ErrOutcomeUnknown},
		{"no answer", fault{}, true, client.ErrOutcomeUnknown, client.ErrUnavailable},
		{"answers get lost", fault{loseReply: true}, false, client.ErrOutcomeUnknown, client.ErrUnavailable},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newInMemoryFake(t, 2, 1)
				c := f.client(t)
				expectAllowed(t, c, "k")
				if tc.hangs {
					tc.fault.wait = make(chan struct{})
				}
				f.inject(func(int, *wire.Batch) *fault { return &tc.fault })
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_, err := c.Take(ctx, "api", "k", 1)
				if !errors.Is(err, tc.want) || errors.Is(err, tc.not) || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("deadline: got %v, want %q and DeadlineExceeded", err, tc.want)
				}
				ctx, cancel = context.WithCancel(t.Context())
				go func() {
					synctest.Wait() // until the batch is on the wire, or between two attempts
					cancel()
				}()
				rs, err := c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: "k"}, {Policy: "nope", Key: ""}})
				if err != nil {
					t.Fatal(err)
				}
				err = rs[0].Err
				if !errors.Is(err, tc.want) || errors.Is(err, tc.not) ||
					!errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("canceled: got %v, want %q and Canceled", err, tc.want)
				}
				if err = rs[1].Err; !errors.Is(err, client.ErrInvalidRequest) {
					t.Errorf("got %v, want ErrInvalidRequest", err)
				}
				ctx, cancel = context.WithCancel(t.Context())
				cancel()
				if _, err := c.Take(ctx, "api", "k", 1); !errors.Is(err, client.ErrUnavailable) || !errors.Is(err, context.Canceled) {
					t.Errorf("ended before: got %v, want ErrUnavailable and Canceled", err)
				}
			})
		})
	}
}

// blockFirstBatch returns a client that sends one batch at a time. Its batch with a take of the key "first"
// stays in flight until gate is closed.
func blockFirstBatch(t *testing.T, wg *sync.WaitGroup) (f *fake, c *client.Client, gate chan struct{}) {
	t.Helper()
	f = newInMemoryFake(t, 1, 1)
	c = f.client(t, client.WithMaxInFlight(1))
	expectAllowed(t, c, "first")
	gate = make(chan struct{})
	f.inject(func(int, *wire.Batch) *fault { return &fault{wait: gate} })
	before := f.batchCount()
	wg.Go(func() { expectAllowed(t, c, "first") })
	testutil.Eventually(t, "a batch in flight", func() bool { return f.batchCount() == before+1 })
	return f, c, gate
}

// A queued take whose context ends must not be applied later. The others are unaffected.
func TestCanceledTakeLeavesQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		f, c, gate := blockFirstBatch(t, &wg)

		ctx, cancel := context.WithCancel(t.Context())
		wg.Go(func() {
			_, err := c.Take(ctx, "api", "canceled", 1)
			if !errors.Is(err, client.ErrUnavailable) || !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want ErrUnavailable and Canceled", err)
			}
		})
		wg.Go(func() { expectAllowed(t, c, "other") })
		testutil.Eventually(t, "three takes", func() bool { return client.Waiting(c) == 3 })
		cancel()
		testutil.Eventually(t, "one to leave", func() bool { return client.Waiting(c) == 2 })
		close(gate)
		wg.Wait()
		if f.spent("canceled") != 0 || f.spent("other") != 1 || f.spent("first") != 2 {
			t.Errorf("canceled, other and first were charged %d, %d and %d, want 0, 1 and 2",
				f.spent("canceled"), f.spent("other"), f.spent("first"))
		}
	})
}

// A canceled take must also leave a batch that was sent, but refused.
func TestCanceledTakeLeavesBatchBetweenAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wg sync.WaitGroup
		f, c, gate := blockFirstBatch(t, &wg)
		ctx, cancel := context.WithCancel(t.Context())
		left := make(chan struct{})
		wg.Go(func() {
			defer close(left)
			_, err := c.Take(ctx, "api", "canceled", 1)
			if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("got %v, want ErrUnavailable, not ErrOutcomeUnknown", err)
			}
		})
		wg.Go(func() { expectAllowed(t, c, "other") })
		testutil.Eventually(t, "three takes", func() bool { return client.Waiting(c) == 3 })

		// Both are in one batch, which the store rejects until the first caller is gone.
		var refused atomic.Int32
		f.inject(func(_ int, b *wire.Batch) *fault {
			select {
			case <-left:
				return nil
			default:
			}
			if b.N == 2 {
				refused.Add(1)
			}
			p := api.NewProblem(api.Overloaded, "not now")
			p.RetryAfter = time.Second
			return &fault{problem: p}
		})
		close(gate)
		testutil.Eventually(t, "the batch of two to be refused", func() bool { return refused.Load() > 0 })
		// The outcome is only known between two attempts.
		testutil.Eventually(t, "the answer", func() bool { return !client.Sending(c) })
		cancel()
		wg.Wait()
		if f.spent("canceled") != 0 || f.spent("other") != 1 {
			t.Errorf("canceled and other were charged %d and %d, want 0 and 1", f.spent("canceled"), f.spent("other"))
		}
	})
}

// If all callers leave while a batch waits for a connection, it must not be sent.
func TestStoppedAttemptSendsNothing(t *testing.T) {
	f := newFake(t, 1, 1)
	c := f.client(t)
	expectAllowed(t, c, "k") // leaves an idle connection
	before := f.batchCount()
	for range 3 {
		if !client.SendStopped(t.Context(), c) {
			t.Error("the client does not know that nothing was sent")
		}
	}
	expectAllowed(t, c, "k")
	if n := f.batchCount() - before; n != 1 {
		t.Errorf("%d batches arrived, one was sent", n)
	}
}

func TestTimeoutAppliesOnlyWithoutDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 1, 1)
		const timeout = 80 * time.Millisecond
		c := f.client(t, client.WithTimeout(timeout), client.WithMaxInFlight(1))
		other := f.client(t, client.WithTimeout(timeout), client.WithMaxInFlight(1))
		expectAllowed(t, c, "k")
		expectAllowed(t, other, "k")
		hang := make(chan struct{})
		f.inject(func(int, *wire.Batch) *fault { return &fault{wait: hang} })
		start := time.Now()
		_, err := other.Take(context.Background(), "api", "k", 1)
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("in flight: got %v, want DeadlineExceeded and ErrOutcomeUnknown", err)
		}
		// A call with its own deadline stays. Those queued behind it still time out.
		var wg, behind sync.WaitGroup
		wg.Go(func() { expectAllowed(t, c, "k") })
		synctest.Wait() // until it is in flight
		for range 5 {
			behind.Go(func() {
				_, err := c.Take(context.Background(), "api", "k", 1)
				if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, client.ErrUnavailable) {
					t.Errorf("queued: got %v, want DeadlineExceeded and ErrUnavailable", err)
				}
			})
		}
		behind.Wait()
		if d := time.Since(start); d != 2*timeout {
			t.Errorf("two timeouts of %v took %v", timeout, d)
		}
		close(hang)
		wg.Wait()
	})
}

func TestCloseEndsWaitingCalls(t *testing.T) {
	f := newFake(t, 1, 1)
	c := f.client(t, client.WithMaxInFlight(1))
	expectAllowed(t, c, "k")
	hang := make(chan struct{})
	defer close(hang)
	f.inject(func(int, *wire.Batch) *fault { return &fault{wait: hang} })
	before := f.batchCount()
	errs := make(chan error, 2)
	take := func() {
		_, err := c.Take(context.Background(), "api", "k", 1)
		errs <- err
	}
	go take()
	testutil.Eventually(t, "a batch in flight", func() bool { return f.batchCount() == before+1 })
	go take()
	testutil.Eventually(t, "the queue", func() bool { return client.Waiting(c) == 2 })
	c.Close()
	c.Close()
	var unknown, unavailable int
	for range 2 {
		err := <-errs
		if !errors.Is(err, client.ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
		if errors.Is(err, client.ErrOutcomeUnknown) {
			unknown++
		}
		if errors.Is(err, client.ErrUnavailable) {
			unavailable++
		}
	}
	if unknown != 1 || unavailable != 1 {
		t.Errorf("%d unknown, %d unavailable; want one of each", unknown, unavailable)
	}
	if _, err := c.Take(t.Context(), "api", "k", 1); !errors.Is(err, client.ErrClosed) || !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("got %v, want ErrClosed and ErrUnavailable", err)
	}
	if _, err := c.Policies(t.Context()); !errors.Is(err, client.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

func TestTheTimeoutIncludesFindingTheCluster(t *testing.T) {
	for name, take := range map[string]func(context.Context, *client.Client){
		"single": func(ctx context.Context, c *client.Client) { c.Take(ctx, "api", "k", 1) },
		"batch": func(ctx context.Context, c *client.Client) {
			c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: "k"}})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newInMemoryFake(t, 1, 1)
			f.setLeader(1, -1)
			slow := roundTripper(func(r *http.Request) (*http.Response, error) {
				time.Sleep(300 * time.Millisecond)
				return f.RoundTrip(r)
			})
			start := time.Now()
			take(t.Context(), f.client(t, withTransport(slow), client.WithTimeout(time.Second)))
			testutil.Equal(t, name, time.Since(start), time.Second)
		})
	}
}
