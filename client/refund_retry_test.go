package client_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// sharedLog is a log that timers may write while the test reads it.
type sharedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *sharedLog) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

type refundFunc func(context.Context, *client.Client, client.Decision) error

// wrappedRefunder is a Taker that replaces the client's Refund.
type wrappedRefunder struct {
	*client.Client
	refund refundFunc
	calls  atomic.Int64
}

func (w *wrappedRefunder) Refund(ctx context.Context, d client.Decision) error {
	w.calls.Add(1)
	return w.refund(ctx, w.Client, d)
}

func TestRefundsAreRetriedOnlyAfterAClientsErrorAndUntilAPanic(t *testing.T) {
	type userKey struct{}
	mock := func(context.Context, *client.Client, client.Decision) error {
		return fmt.Errorf("mock: %w", client.ErrUnavailable)
	}
	wrapsError := func(ctx context.Context, c *client.Client, d client.Decision) error {
		if err := c.Refund(ctx, d); err != nil {
			return fmt.Errorf("wrapper: %w", err)
		}
		return nil
	}
	needsValue := func(ctx context.Context, c *client.Client, d client.Decision) error {
		_ = ctx.Value(userKey{}).(string)
		return c.Refund(ctx, d)
	}
	for name, tc := range map[string]struct {
		refund             refundFunc
		minCalls, maxCalls int64
		panics             int
		left               string
	}{
		"a mock":                        {mock, 1, 1, 0, "[8]"},
		"a wrapper":                     {wrapsError, 2, 20, 0, "[9]"},
		"a wrapper that needs the user": {needsValue, 2, 2, 1, "[8]"},
	} {
		t.Run(name, func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				var logged sharedLog
				defer log.SetOutput(log.Writer())
				log.SetOutput(&logged)
				taker := &wrappedRefunder{Client: stalledClient(w, billedTakes, 0).Client, refund: tc.refund}
				limit := rlhttp.New(taker, "p", rlhttp.WithKey(func(*http.Request) string { return "k" }),
					rlhttp.RefundIf(func(*http.Request, int) bool { return true }))
				handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { w.leader.Store(-1) }))
				ctx := context.WithValue(t.Context(), userKey{}, "ann")
				handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
				time.Sleep(3 * time.Second)
				w.leader.Store(0)
				time.Sleep(5 * time.Minute)
				testutil.Between(t, "calls of Refund", taker.calls.Load(), tc.minCalls, tc.maxCalls)
				testutil.Equal(t, "logged panics", logged.count("has panicked"), tc.panics)
				wantBalances(t, w, tc.left)
			})
		})
	}
}

func TestALateGrantCausesAWarningOnlyWhenTheRetriesGiveUp(t *testing.T) {
	const warning = `failed to roll back a canceled call" policy=p`
	for outage, warnings := range map[time.Duration]int{10 * time.Second: 0, 5 * time.Minute: 1} {
		t.Run(outage.String(), func(t *testing.T) {
			withWired(t, true, func(t *testing.T, w *wired) {
				var logged sharedLog
				c := stalledClient(w, billedTakes, 0, client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
				w.delayCommits(func(uint32) time.Duration { return 1500 * time.Millisecond })
				c.Reserve(t.Context(), "p", "k", 1)
				w.delayCommits(func(uint32) time.Duration { return 0 })
				w.leader.Store(-1)
				time.AfterFunc(outage, func() { w.leader.Store(0) })
				time.Sleep(5 * time.Second)
				testutil.Equal(t, "warnings during the retries", logged.count(warning), 0)
				time.Sleep(6 * time.Minute)
				testutil.Equal(t, "warnings in the end", logged.count(warning), warnings)
			})
		})
	}
}
