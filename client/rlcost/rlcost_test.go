package rlcost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/client/rltest"
)

// upstream responds with a cost of 30 after a delay.
type upstream struct {
	status int
	delay  time.Duration
}

func (u upstream) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(u.delay):
		return &http.Response{StatusCode: u.status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("30"))}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// newTransport estimates 600 tokens out of 1000. left returns the tokens and slots that remain.
func newTransport(t *testing.T, base http.RoundTripper) (_ *Transport, left func() string) {
	c := rltest.New(t, "{name: p, limits: [{name: tokens, algorithm: fixed_window, rate: 1000, per: month}, {algorithm: concurrency, max: 1}]}", rltest.Running()).Client()
	relay := func(w io.Writer, resp *http.Response) (Costs, error) {
		var n int64
		_, err := fmt.Fscan(io.TeeReader(resp.Body, w), &n)
		return Costs{"tokens": n}, err
	}
	transport := &Transport{Client: c, Base: base, Price: func(*http.Request) (Charge, error) { return Charge{"p", "k", Costs{"tokens": 600}, relay}, nil }}
	return transport, func() string {
		transport.Wait()
		s, err := c.Peek(t.Context(), "p", "k")
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(s.Limits[0].Remaining, s.Limits[1].Remaining)
	}
}

func TestEveryRequestIsSettled(t *testing.T) {
	for name, c := range map[string]struct {
		upstream
		patience time.Duration
		want     string
	}{
		"longer than the TTL":               {upstream{200, 5 * time.Minute}, time.Hour, "970 1"},
		"rejected":                          {upstream{500, 0}, time.Hour, "1000 1"},
		"caller has already left":           {upstream{200, time.Second}, 0, "1000 1"},
		"caller hangs up":                   {upstream{200, 30 * time.Second}, time.Second, "970 1"},
		"usage is too late after a hang-up": {upstream{200, 32 * time.Second}, time.Second, "400 1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			transport, left := newTransport(t, c.upstream)
			ctx, cancel := context.WithTimeout(t.Context(), c.patience)
			defer cancel()
			resp, err := transport.RoundTrip(httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			if err == nil {
				resp.Body.Close()
			}
			if got := left(); got != c.want || errors.Is(err, context.DeadlineExceeded) != (c.patience < c.delay) {
				t.Errorf("%s: %s are left, want %s (%v)", name, got, c.want, err)
			}
		})
	}
}

func TestTheHandlerChargesNothingWithoutAnUpstream(t *testing.T) {
	transport, left := newTransport(t, nil)
	serve := func() string {
		w := httptest.NewRecorder()
		transport.Handler(&url.URL{Scheme: "http", Host: "127.0.0.1:1"}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		return fmt.Sprintf("%d [%s] %s", w.Code, w.Header().Get("Retry-After"), left())
	}
	if got := serve(); got != "502 [] 1000 1" {
		t.Errorf("got %v, want 502 and no charge", got)
	}
	if _, err := transport.Client.Acquire(t.Context(), "p", "k"); err != nil {
		t.Fatal(err)
	}
	if got := serve(); got != "429 [1] 999 0" {
		t.Errorf("got %v, want 429 with Retry-After 1, and only the permit charged", got)
	}
}
