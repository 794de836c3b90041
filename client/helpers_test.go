package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// respond returns a node's response. body is a problem, bytes, or something to send as JSON.
func respond(body any) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch body := body.(type) {
	case []byte:
		w.Write(body)
		return w.Result(), nil
	case *api.Problem:
		w.Header().Set("Content-Type", api.MediaProblem)
		w.Header().Set("Retry-After", strconv.Itoa(int(body.RetryAfter/time.Second)))
		w.WriteHeader(body.Status)
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

// scriptedClient returns a client of one node, which responds with the results of answer.
func scriptedClient(t *testing.T, answer func(*http.Request) any, opts ...client.Option) *client.Client {
	node := roundTripper(func(r *http.Request) (*http.Response, error) { return respond(answer(r)) })
	return newClient(t, []string{"n0"}, append(opts, withTransport(node))...)
}

// withStore runs test in virtual time, with a store whose time runs.
func withStore(t *testing.T, policies string, test func(*testing.T, *rltest.Store)) {
	synctest.Test(t, func(t *testing.T) { test(t, rltest.New(t, policies, rltest.Running())) })
}

// apiPolicy refills one token per millisecond.
const apiPolicy = "{name: api, limits: [{name: burst, rate: 1000, per: 1s}]}"

// apiRevision is the revision of apiPolicy in a new store, whose first revision creates the catalog.
const apiRevision = 2

// newClient returns a client that is closed when the test ends.
func newClient(t testing.TB, endpoints []string, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := client.New(endpoints, opts...)
	testutil.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func withTransport(transport http.RoundTripper) client.Option {
	return client.WithHTTPClient(&http.Client{Transport: transport})
}

// longDeadline returns a context whose deadline replaces the client's timeout, and suits slow machines.
func longDeadline(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// wantAllowed takes a token from the policy "api". Any goroutine may call it.
func wantAllowed(t *testing.T, c *client.Client, key string) {
	t.Helper()
	if d, err := c.Take(longDeadline(t), "api", key, 1); err != nil || !d.Allowed {
		t.Errorf("take of %q: got %+v, %v; want it allowed", key, d, err)
	}
}

// mustTake takes a token, and ends the test on an error. The take may be denied.
func mustTake(t testing.TB, c *client.Client, policy, key string) client.Decision {
	t.Helper()
	d, err := c.Take(t.Context(), policy, key, 1)
	testutil.Must(t, err)
	return d
}

// remaining returns the tokens that the store has left.
func remaining(t *testing.T, c *client.Client, policy, key string) int64 {
	t.Helper()
	s, err := c.Peek(longDeadline(t), policy, key)
	testutil.Must(t, err)
	return s.Remaining
}

// wantError checks that err wraps all of want, or that it is nil if there are none. It must not also claim
// the opposite outcome, or another end of its context. Any goroutine may call it.
func wantError(t *testing.T, what string, err error, want ...error) {
	t.Helper()
	ok := (err == nil) == (len(want) == 0)
	telling := []error{client.ErrUnavailable, client.ErrOutcomeUnknown, context.Canceled, context.DeadlineExceeded}
	for _, kind := range append(telling, want...) {
		ok = ok && errors.Is(err, kind) == slices.Contains(want, kind)
	}
	if !ok {
		t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

// takeWithin takes a token from the policy "api" with a deadline.
func takeWithin(timeout time.Duration, c *client.Client, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := c.Take(ctx, "api", key, 1)
	return err
}
