package client_test

import (
	"context"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEndedContextReportsWhetherTheTakeMayBeApplied(t *testing.T) {
	for name, tc := range map[string]struct {
		fault fault
		want  error
	}{
		"refused until the end": {rejection(api.Overloaded, 10*time.Second), client.ErrUnavailable},
		"no answer":             {silence, client.ErrOutcomeUnknown},
		"answers get lost":      {fault{loseReply: true}, client.ErrOutcomeUnknown},
	} {
		withFake(t, func(t *testing.T, f *fake) {
			c := f.client()
			f.always(tc.fault)
			err := takeWithin(100*time.Millisecond, c, "k")
			wantError(t, name+", deadline", err, tc.want, context.DeadlineExceeded)

			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Microsecond, cancel) // the batch is on the wire, or between two attempts
			rs, err := c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: "k"}, {Policy: "nope", Key: ""}})
			testutil.Must(t, err)
			wantError(t, name+", canceled", rs[0].Err, tc.want, context.Canceled)
			wantError(t, name+", invalid", rs[1].Err, client.ErrInvalidRequest)

			_, err = c.Take(ctx, "api", "k", 1)
			wantError(t, name+", ended before", err, client.ErrUnavailable, context.Canceled)
		})
	}
}

// A take that was told that nothing was applied must not be applied later. The others in its batch are unaffected.
func TestATakeCanLeaveItsBatchUntilTheFirstByte(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		// The takes wait behind a first batch for 100 ms, then for a connection for another 100 ms.
		c := f.client(withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodPost {
				time.Sleep(100 * time.Millisecond)
			}
			return f.RoundTrip(r)
		})))
		var wg sync.WaitGroup
		wg.Go(func() { wantAllowed(t, c, "{k}first") })
		synctest.Wait()
		wg.Go(func() { wantAllowed(t, c, "{k}stays") })
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(150*time.Millisecond, cancel)
		_, err := c.Take(ctx, "api", "{k}leaves", 1)
		wantError(t, "the take that leaves", err, client.ErrUnavailable, context.Canceled)
		wg.Wait()
		testutil.Equal(t, "charged to the take that stays", f.spent("{k}stays"), 1)
		testutil.Equal(t, "charged to the take that leaves", f.spent("{k}leaves"), 0)
	})
}

// net/http may read the body of a request even after the request has failed.
func TestAFailedAttemptCannotSendItsBatchLater(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client(withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodGet {
				return f.RoundTrip(r)
			}
			time.AfterFunc(time.Millisecond, func() { f.RoundTrip(r.WithContext(t.Context())) })
			return nil, syscall.ECONNREFUSED
		})))
		wantError(t, "take", takeWithin(time.Second, c, "k"), client.ErrUnavailable, context.DeadlineExceeded)
		testutil.Equal(t, "batches", len(f.batches()), 0)
	})
}

func TestConcurrentTakesShareABatch(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client()
		f.next(fault{delay: time.Second})
		var wg sync.WaitGroup
		for range 501 {
			wg.Go(func() { wantAllowed(t, c, "k") })
			synctest.Wait()
		}
		wg.Wait()
		testutil.Equal(t, "batches", len(f.batches()), 2)
		testutil.Equal(t, "charged", f.spent("k"), 501)
	})
}

func TestTimeoutAppliesOnlyWithoutDeadline(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		const timeout = 80 * time.Millisecond
		f.always(fault{delay: time.Second})
		start := time.Now()
		_, err := f.client(client.WithTimeout(timeout)).Take(t.Context(), "api", "k", 1)
		wantError(t, "in flight", err, client.ErrOutcomeUnknown, context.DeadlineExceeded)

		// A call with its own deadline stays. Those queued behind it still time out.
		c := f.client(client.WithTimeout(timeout))
		var wg sync.WaitGroup
		wg.Go(func() { wantAllowed(t, c, "k") })
		synctest.Wait()
		_, err = c.Take(t.Context(), "api", "k", 1)
		wantError(t, "queued", err, client.ErrUnavailable, context.DeadlineExceeded)
		testutil.Equal(t, "two timeouts", time.Since(start), 2*timeout)
		wg.Wait()
	})
}

func TestTheTimeoutIncludesFindingTheCluster(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		f.setLeader(-1)
		opts := []client.Option{withTransport(slow(f, 150*time.Millisecond)), client.WithTimeout(time.Second)}
		start := time.Now()
		f.client(opts...).Take(t.Context(), "api", "k", 1)
		testutil.Equal(t, "a take", time.Since(start), time.Second)
		f.client(opts...).TakeBatch(t.Context(), []client.Request{{Policy: "api", Key: "k"}})
		testutil.Equal(t, "a take and a batch", time.Since(start), 2*time.Second)
	})
}

func TestCloseEndsWaitingCalls(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		c := f.client()
		f.always(silence)
		var wg sync.WaitGroup
		for _, want := range []error{client.ErrOutcomeUnknown, client.ErrUnavailable} { // in flight, and queued
			wg.Go(func() { wantError(t, "a waiting take", takeWithin(time.Hour, c, "k"), want, client.ErrClosed) })
			synctest.Wait()
		}
		c.Close()
		c.Close()
		wg.Wait()
		wantError(t, "a later take", takeWithin(time.Hour, c, "k"), client.ErrUnavailable, client.ErrClosed)
		_, err := c.Policies(t.Context())
		wantError(t, "Policies", err, client.ErrUnavailable, client.ErrClosed)
	})
}
