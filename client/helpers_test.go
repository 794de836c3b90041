package client_test

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// requestCounter counts requests.
type requestCounter struct {
	next http.RoundTripper
	n    atomic.Int64
}

func (c *requestCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	c.n.Add(1)
	return c.next.RoundTrip(r)
}

func writeProblem(w http.ResponseWriter, p *api.Problem) {
	w.Header().Set("Content-Type", api.MediaProblem)
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int((p.RetryAfter+time.Second-1)/time.Second)))
	}
	w.WriteHeader(p.Status)
	json.NewEncoder(w).Encode(p)
}

// apiPolicy refills one token per millisecond.
const apiPolicy = "{name: api, limits: [{name: burst, rate: 1000, per: 1s}]}"

// apiRevision is the revision of apiPolicy in a new store, whose first revision creates the catalog.
const apiRevision = 2

// newClient returns a client that is closed when the test ends.
func newClient(t testing.TB, endpoints []string, opts ...client.Option) *client.Client {
	t.Helper()
	c, err := client.New(endpoints, opts...)
	if err != nil {
		t.Fatal(err)
	}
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

// expectAllowed takes a token from the policy "api". Any goroutine may call it.
func expectAllowed(t *testing.T, c *client.Client, key string) {
	t.Helper()
	if d, err := c.Take(longDeadline(t), "api", key, 1); err != nil || !d.Allowed {
		t.Errorf("take of %q: got %+v, %v; want it allowed", key, d, err)
	}
}

// mustTake takes a token, and ends the test on an error. The take may be denied.
func mustTake(t *testing.T, c *client.Client, policy, key string) {
	t.Helper()
	if _, err := c.Take(t.Context(), policy, key, 1); err != nil {
		t.Fatal(err)
	}
}

// takeWithin takes a token from the policy "api" with a deadline.
func takeWithin(timeout time.Duration, c *client.Client, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := c.Take(ctx, "api", key, 1)
	return err
}
