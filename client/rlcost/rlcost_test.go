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
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// upstream responds with a cost of 30 after a delay.
type upstream struct {
	status int
	delay  time.Duration
}

func (u upstream) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(u.delay):
		body := io.NopCloser(strings.NewReader("30"))
		return &http.Response{StatusCode: u.status, Header: http.Header{}, Body: body}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

type budget struct{ tokens, slots int64 }

const policy = `
name: p
limits: [{name: tokens, algorithm: fixed_window, rate: 1000, per: month}, {algorithm: concurrency, max: 1}]`

// newTransport estimates 600 tokens out of 1000. left returns the tokens and slots that remain.
func newTransport(t *testing.T, base http.RoundTripper) (_ *Transport, left func() budget) {
	c := rltest.New(t, policy, rltest.Running()).Client()
	relay := func(w io.Writer, resp *http.Response) (Costs, error) {
		var n int64
		_, err := fmt.Fscan(io.TeeReader(resp.Body, w), &n)
		return Costs{"tokens": n}, err
	}
	price := func(*http.Request) (Charge, error) {
		return Charge{Policy: "p", Key: "k", Estimate: Costs{"tokens": 600}, Relay: relay}, nil
	}
	transport := &Transport{Client: c, Base: base, Price: price}
	return transport, func() budget {
		transport.Wait()
		s, err := transport.Client.Peek(t.Context(), "p", "k")
		testutil.Must(t, err)
		return budget{s.Limits[0].Remaining, s.Limits[1].Remaining}
	}
}

func TestEveryRequestIsSettled(t *testing.T) {
	for name, c := range map[string]struct {
		upstream
		patience time.Duration
		want     budget
	}{
		"longer than the TTL":               {upstream{200, 5 * time.Minute}, time.Hour, budget{970, 1}},
		"rejected":                          {upstream{500, 0}, time.Hour, budget{1000, 1}},
		"caller has already left":           {upstream{200, time.Second}, 0, budget{1000, 1}},
		"caller hangs up":                   {upstream{200, 30 * time.Second}, time.Second, budget{970, 1}},
		"usage is too late after a hang-up": {upstream{200, 32 * time.Second}, time.Second, budget{400, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				transport, left := newTransport(t, c.upstream)
				ctx, cancel := context.WithTimeout(t.Context(), c.patience)
				defer cancel()
				resp, err := transport.RoundTrip(httptest.NewRequestWithContext(ctx, "GET", "/", nil))
				if err == nil {
					resp.Body.Close()
				}
				if got := left(); got != c.want || errors.Is(err, context.DeadlineExceeded) != (c.patience < c.delay) {
					t.Errorf("%+v are left, want %+v (%v)", got, c.want, err)
				}
			})
		})
	}
}

func TestASettlementOutlastsAnOutage(t *testing.T) {
	for status, want := range map[int]int64{200: 970, 500: 1000} {
		synctest.Test(t, func(t *testing.T) {
			transport, left := newTransport(t, upstream{status, 2 * time.Second})
			store := rltest.New(t, policy, rltest.Running())
			transport.Client = store.Client()
			time.AfterFunc(time.Second, func() { store.SetOutage(rltest.NoLeader) })
			time.AfterFunc(20*time.Second, func() { store.SetOutage(rltest.Healthy) })
			resp, err := transport.RoundTrip(httptest.NewRequest("GET", "/", nil))
			testutil.Must(t, err)
			resp.Body.Close()
			testutil.Equal(t, "left", left(), budget{want, 1})
		})
	}
}

// serve passes a request to an upstream that refuses connections.
func serve(transport *Transport) (status int, retryAfter string) {
	w := httptest.NewRecorder()
	transport.Handler(&url.URL{Scheme: "http", Host: "127.0.0.1:1"}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	return w.Code, w.Header().Get("Retry-After")
}

func TestTheHandlerChargesNothingWithoutAnUpstream(t *testing.T) {
	transport, left := newTransport(t, nil)
	if status, retryAfter := serve(transport); status != 502 || retryAfter != "" || left() != (budget{1000, 1}) {
		t.Errorf("got %d, Retry-After %q, %+v left; want 502 and no charge", status, retryAfter, left())
	}
}

func TestABlockedCallerIsNotToldToSendASmallerRequest(t *testing.T) {
	transport, _ := newTransport(t, upstream{status: 200})
	transport.Client = rltest.New(t, "{name: p, limits: [{name: tokens, rate: 1000, per: 1m}], block_for: 1h}").Client()
	_, err := transport.Client.Take(t.Context(), "p", "k", 500)
	testutil.Must(t, err)
	for range 2 {
		_, err = transport.RoundTrip(httptest.NewRequest("GET", "/", nil))
		testutil.Contains(t, "the error", fmt.Sprint(err), "is blocked", "try again in 1h0m0s")
	}
}

func TestTheHandlerDeniesRequestsWithoutAFreeSlot(t *testing.T) {
	transport, left := newTransport(t, nil)
	if _, err := transport.Client.Acquire(t.Context(), "p", "k"); err != nil {
		t.Fatal(err)
	}
	status, retryAfter := serve(transport)
	testutil.Equal(t, "status", status, 429)
	testutil.Equal(t, "Retry-After", retryAfter, "1")
	testutil.Equal(t, "left after only the permit was charged", left(), budget{999, 0})
}

func TestTheHandlerBlamesTheCallerIfPriceRejectsARequest(t *testing.T) {
	transport, _ := newTransport(t, nil)
	rejection := errors.New("unknown model")
	transport.Price = func(*http.Request) (Charge, error) { return Charge{}, rejection }
	if status, retryAfter := serve(transport); status != 400 || retryAfter != "" {
		t.Errorf("got %d, Retry-After %q; want 400", status, retryAfter)
	}
	if _, err := transport.RoundTrip(httptest.NewRequest("GET", "/", nil)); !errors.Is(err, rejection) {
		t.Errorf("RoundTrip: got %v, want the error of Price", err)
	}
}

func TestTheHandlerBlamesTheCallerIfTheEstimateCanNeverFit(t *testing.T) {
	transport, _ := newTransport(t, nil)
	transport.Client = rltest.New(t, "{name: p, limits: [{name: tokens, rate: 100, per: 1h}]}").Client()
	status, _ := serve(transport)
	testutil.Equal(t, "status", status, 400)
}

func TestTheHandlerAsksForARetryWhileTheStoreIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport, _ := newTransport(t, nil)
		store := rltest.New(t, "")
		store.SetOutage(rltest.NoLeader)
		transport.Client = store.Client()
		if status, retryAfter := serve(transport); status != 503 || retryAfter != "1" {
			t.Errorf("got %d, Retry-After %q; want 503 and 1", status, retryAfter)
		}
	})
}

func TestTheHandlerSendsAnErrorAfterADeadline(t *testing.T) {
	transport, _ := newTransport(t, nil)
	defer transport.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	w := httptest.NewRecorder()
	transport.Handler(&url.URL{}).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	if w.Code != 502 {
		t.Errorf("got %d, want 502", w.Code)
	}
}

func TestAPanicInRelayChargesTheEstimate(t *testing.T) {
	transport, left := newTransport(t, upstream{status: 200})
	relay := func(io.Writer, *http.Response) (Costs, error) { panic("a bug") }
	transport.Price = func(*http.Request) (Charge, error) {
		return Charge{Policy: "p", Key: "k", Estimate: Costs{"tokens": 600}, Relay: relay}, nil
	}
	resp, err := transport.RoundTrip(httptest.NewRequest("GET", "/", nil))
	testutil.Must(t, err)
	defer resp.Body.Close()
	if _, err := io.ReadAll(resp.Body); err == nil || left() != (budget{400, 1}) {
		t.Errorf("got %v, %+v left; want an error and the estimate charged", err, left())
	}
}
