package rlhttp_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dunglas/httpsfv"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

const policies = `
name: api
limits: [{name: burst, rate: 2, per: 1s}]
---
name: two
limits: [{name: second, rate: 1, per: 1s}, {name: day, rate: 100, per: 24h}]
`

var hello = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("hello")) })

func get(h http.Handler, header ...string) *http.Response {
	r := httptest.NewRequest("GET", "/things?n=1", nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

// rawHeader returns a header whose name is not in Go's canonical form.
func rawHeader(h http.Header, name string) []string { return h[name] }

func wantStatus(t *testing.T, r *http.Response, want int) {
	t.Helper()
	if r.StatusCode != want {
		t.Errorf("status %d, want %d", r.StatusCode, want)
	}
}

func TestDeniedRequestGets429WithAProblem(t *testing.T) {
	s := rltest.New(t, policies)
	h := rlhttp.New(s.Client(), "api")(hello)
	r := get(h)
	wantStatus(t, r, 200)
	testutil.Equal(t, "RateLimit-Policy", rawHeader(r.Header, "RateLimit-Policy")[0], `"burst";q=2;w=1`)
	testutil.Equal(t, "RateLimit", rawHeader(r.Header, "RateLimit")[0], `"burst";r=1;t=1;a=1;w=1`)
	wantStatus(t, get(h), 200)
	r = get(h)
	wantStatus(t, r, 429)
	testutil.Equal(t, "Retry-After", r.Header.Get("Retry-After"), "1")
	testutil.Equal(t, "Content-Type", r.Header.Get("Content-Type"), "application/problem+json")
	var p struct {
		Type, Title, Instance string
		Status                int
		Violated              []string `json:"violated-policies"`
	}
	testutil.Must(t, json.NewDecoder(r.Body).Decode(&p))
	testutil.Equal(t, "type", p.Type, "https://iana.org/assignments/http-problem-types#quota-exceeded")
	testutil.Equal(t, "status", p.Status, 429)
	testutil.Equal(t, "instance", p.Instance, "/things")
	testutil.Equal(t, "has a title", p.Title != "", true)
	testutil.Equal(t, "violated limits", fmt.Sprint(p.Violated), "[burst]")
	s.Advance(500 * time.Millisecond)
	wantStatus(t, get(h), 200)
}

func TestHeadersHaveAllLimits(t *testing.T) {
	h := rlhttp.New(rltest.New(t, policies).Client(), "two")(hello)
	const want = `"second";r=0;t=1;a=0;w=1, "day";r=99;t=864;a=99;w=864`
	for range 2 { // allowed, then denied
		r := get(h)
		if got := rawHeader(r.Header, "RateLimit")[0]; got != want {
			t.Errorf("RateLimit: %s, want %s", got, want)
		}
		for _, name := range []string{"RateLimit", "RateLimit-Policy"} {
			list, err := httpsfv.UnmarshalList(r.Header[name])
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if again, err := httpsfv.Marshal(list); err != nil || again != r.Header[name][0] {
				t.Errorf("%s: got %q, but httpsfv writes %q, %v", name, r.Header[name][0], again, err)
			}
		}
	}
}

func TestNestedMiddlewareReportsBothPolicies(t *testing.T) {
	c := rltest.New(t, policies).Client()
	r := get(rlhttp.New(c, "api")(rlhttp.New(c, "two")(hello)))
	testutil.Equal(t, "RateLimit", strings.Join(rawHeader(r.Header, "RateLimit"), ", "),
		`"burst";r=1;t=1;a=1;w=1, "second";r=0;t=1;a=0;w=1, "day";r=99;t=864;a=99;w=864`)
}

func TestByHeaderNeedsExactlyOneValidValue(t *testing.T) {
	h := rlhttp.New(rltest.New(t, policies).Client(), "two", rlhttp.WithKey(rlhttp.ByHeader("X-Customer")))(hello)
	wantStatus(t, get(h, "X-Customer", "a"), 200)
	wantStatus(t, get(h, "X-Customer", "b"), 200)
	wantStatus(t, get(h, "X-Customer", " a "), 429)
	wantStatus(t, get(h), 400)
	wantStatus(t, get(h, "X-Customer", "c", "X-Customer", "d"), 400)
	wantStatus(t, get(h, "X-Customer", strings.Repeat("k", 513)), 400)
	wantStatus(t, get(h, "X-Customer", "\xff"), 400)
}

func TestByIPBelievesOnlyTrustedProxies(t *testing.T) {
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("fd00::/8")}
	for _, tc := range []struct {
		remote, forwarded, want string
		trusted                 []netip.Prefix
	}{
		{"192.0.2.7:80", "", "192.0.2.7", nil},
		{"192.0.2.7:80", "198.51.100.1", "192.0.2.7", nil},     // no trusted proxies
		{"192.0.2.7:80", "198.51.100.1", "192.0.2.7", proxies}, // not a trusted proxy
		{"10.0.0.1:80", "", "10.0.0.1", proxies},
		{"10.0.0.1:80", "198.51.100.1", "198.51.100.1", proxies},
		{"10.0.0.1:80", "203.0.113.9, 198.51.100.1", "198.51.100.1", proxies}, // the caller forged the first address
		{"10.0.0.1:80", "198.51.100.1, 10.9.9.9", "198.51.100.1", proxies},
		{"10.0.0.1:80", "10.1.1.1, 10.9.9.9", "10.1.1.1", proxies},
		{"10.0.0.1:80", "198.51.100.1, unknown", "10.0.0.1", proxies},
		{"10.0.0.1:80", "198.51.100.1, unknown, 10.9.9.9", "10.9.9.9", proxies},
		{"10.0.0.1:80", "198.51.100.1:4711", "198.51.100.1", proxies},
		{"10.0.0.1:80", "[2001:db8::1]:4711", "2001:db8::/64", proxies},
		{"10.0.0.1:80", "[2001:db8::1]", "2001:db8::/64", proxies},
		{"10.0.0.1:80", "::ffff:198.51.100.1", "198.51.100.1", proxies},
		{"[2001:db8:1:2:3:4:5:6]:80", "", "2001:db8:1:2::/64", nil},
		{"[fe80::1%eth0]:80", "", "fe80::/64", nil},
		{"[::ffff:192.0.2.7]:80", "", "192.0.2.7", nil},
		{"[::ffff:10.0.0.1]:80", "198.51.100.1", "198.51.100.1", proxies},
		{"[fd00::1]:80", "2001:db8:7::1, fd00::2", "2001:db8:7::/64", proxies},
		{"@", "198.51.100.1", "", proxies},
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = tc.remote
		if tc.forwarded != "" {
			// Some proxies add another header instead of extending the existing one.
			for _, v := range strings.Split(tc.forwarded, ", ") {
				r.Header.Add("X-Forwarded-For", v)
			}
		}
		if got := rlhttp.ByIP(tc.trusted...)(r); got != tc.want {
			t.Errorf("%s, forwarded for %q: %q, want %q", tc.remote, tc.forwarded, got, tc.want)
		}
		r.Header.Set("X-Forwarded-For", tc.forwarded)
		if got := rlhttp.ByIP(tc.trusted...)(r); got != tc.want {
			t.Errorf("%s, forwarded for %q in one header: %q, want %q", tc.remote, tc.forwarded, got, tc.want)
		}
	}
}

func TestCostPolicyAndSkipAreChosenPerRequest(t *testing.T) {
	h := rlhttp.New(rltest.New(t, policies).Client(), "two",
		rlhttp.WithPolicy(func(*http.Request) string { return "api" }),
		rlhttp.WithCost(func(r *http.Request) int64 { return int64(len(r.Header.Get("Cost"))) }),
		rlhttp.WithSkip(func(r *http.Request) bool { return r.Header.Get("Probe") != "" }))(hello)
	wantStatus(t, get(h, "Cost", "xx"), 200)
	wantStatus(t, get(h, "Cost", "x"), 429)
	wantStatus(t, get(h, "Cost", ""), 200)
	wantStatus(t, get(h, "Cost", "x", "Probe", "1"), 200)
}

func TestACostAboveABurstGets400AndIsReported(t *testing.T) {
	c := rltest.New(t, "{name: small, limits: [{rate: 2, per: 1h}]}\n---\n{name: large, limits: [{rate: 9, per: 1h}]}").Client()
	for policy, also := range map[string]string{"small": "large", "large": "small"} {
		var reported error
		h := rlhttp.New(c, policy, rlhttp.FailOpen(),
			rlhttp.WithKey(func(*http.Request) string { return "{a}" }),
			rlhttp.WithCost(func(*http.Request) int64 { return 3 }),
			rlhttp.WithOptions(func(*http.Request) []client.TakeOption { return []client.TakeOption{client.Also(also, "{a}")} }),
			rlhttp.OnError(func(_ *http.Request, err error) { reported = err }))(hello)
		wantStatus(t, get(h), 400)
		testutil.Equal(t, "it is reported", errors.Is(reported, client.ErrCostExceedsBurst), true)
	}
}

func TestOutageGets503UnlessFailOpen(t *testing.T) {
	for _, outage := range []rltest.Outage{rltest.NoLeader, rltest.NoAnswer} {
		s := rltest.New(t, policies)
		s.SetOutage(outage)
		c := s.Client(client.WithTimeout(20 * time.Millisecond))
		var errs []error
		onError := rlhttp.OnError(func(_ *http.Request, err error) { errs = append(errs, err) })
		r := get(rlhttp.New(c, "api", onError)(hello))
		wantStatus(t, r, 503)
		if r.Header.Get("Retry-After") == "" {
			t.Error("no Retry-After")
		}
		wantStatus(t, get(rlhttp.New(c, "api", onError, rlhttp.FailOpen())(hello)), 200)
		if len(errs) != 2 {
			t.Errorf("OnError got %v, want 2 errors", errs)
		}
	}
}

func TestDeletedPolicyGets500UnlessFailOpen(t *testing.T) {
	c := rltest.New(t, policies).Client()
	testutil.Must(t, c.DeletePolicy(t.Context(), "api"))
	var reported error
	onError := rlhttp.OnError(func(_ *http.Request, err error) { reported = err })
	wantStatus(t, get(rlhttp.New(c, "api")(hello)), 500)
	wantStatus(t, get(rlhttp.New(c, "api", rlhttp.FailOpen(), onError)(hello)), 200)
	if !errors.Is(reported, client.ErrUnknownPolicy) {
		t.Errorf("OnError got %v, want ErrUnknownPolicy", reported)
	}
}

func TestOnDeniedReplacesTheResponse(t *testing.T) {
	h := rlhttp.New(rltest.New(t, policies).Client(), "two", rlhttp.OnDenied(
		func(w http.ResponseWriter, _ *http.Request, d client.Decision) { http.Error(w, d.Key, 420) }))(hello)
	wantStatus(t, get(h), 200)
	r := get(h)
	wantStatus(t, r, 420)
	if r.Header.Get("Retry-After") != "1" || rawHeader(r.Header, "RateLimit") == nil {
		t.Errorf("got %v, want Retry-After 1 and RateLimit", r.Header)
	}
}

// If the policy has on_unavailable: open, requests pass without FailOpen. There is no bucket, so
// there are no RateLimit headers.
func TestOpenFallbackPassesWithoutHeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, "{name: public, limits: [{rate: 2, per: 1s}], on_unavailable: open}", rltest.Running())
		defer s.Close()
		h := rlhttp.New(s.Client(client.WithTimeout(time.Second)), "public")(hello)
		r := get(h)
		wantStatus(t, r, 200)
		if rawHeader(r.Header, "RateLimit") == nil {
			t.Errorf("got %v, want a RateLimit header", r.Header)
		}
		s.SetOutage(rltest.NoLeader)
		for range 5 {
			r = get(h)
			wantStatus(t, r, 200)
			if rawHeader(r.Header, "RateLimit") != nil || rawHeader(r.Header, "RateLimit-Policy") != nil {
				t.Errorf("got %v, want no rate-limit headers", r.Header)
			}
		}
	})
}

func TestHashedKeepsSecretsOutOfTheStore(t *testing.T) {
	c := rltest.New(t, policies).Client()
	h := rlhttp.New(c, "api", rlhttp.WithKey(rlhttp.Hashed(rlhttp.ByHeader("X-Api-Key"))))(hello)
	wantStatus(t, get(h), 400)
	wantStatus(t, get(h, "X-Api-Key", "abc"), 200)
	if s, err := c.Peek(t.Context(), "api", "ba7816bf8f01cfea414140de5dae2223"); err != nil || s.Remaining != 1 {
		t.Errorf("the hash has the state %v (%v), want 1 left", s, err)
	}
}

func TestOutageIsLoggedOnceAndDoesNotUseUpDeadlines(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, policies)
		s.SetOutage(rltest.NoLeader)
		h := rlhttp.New(s.Client(client.WithTimeout(time.Second)), "api", rlhttp.FailOpen())(hello)
		for range 3 {
			wantStatus(t, get(http.TimeoutHandler(h, 4*time.Second, "")), 200)
		}
	})
	if strings.Count(logged.String(), "cannot check a rate limit") != 1 {
		t.Errorf("want the outage logged once, got:\n%s", &logged)
	}
}

// A caller can cancel its request's context by half-closing the connection, and still read the response.
func TestCanceledRequestDoesNotFailOpen(t *testing.T) {
	h := rlhttp.New(rltest.New(t, policies).Client(), "api", rlhttp.FailOpen())(hello)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	wantStatus(t, w.Result(), 499)
}

func TestRequestPastItsDeadlineDoesNotPassByAFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := rltest.New(t, "{name: open, on_unavailable: open, limits: [{rate: 1, per: 1h}]}")
		h := rlhttp.New(s.Client(), "open")(hello)
		wantStatus(t, get(h), 200)
		s.SetOutage(rltest.NoLeader) // so that the deadline passes during the take
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		wantStatus(t, w.Result(), 503)
	})
}

func TestDenialFromMemoryShowsTheExhaustedLimit(t *testing.T) {
	const limits = "[{name: hour, rate: 2, per: 1h}, {name: day, rate: 100, per: 24h}]"
	s := rltest.New(t, "{name: soft, mode: soft, limits: "+limits+"}")
	h := rlhttp.New(s.Client(), "soft")(hello)
	wantStatus(t, get(h), 200)
	wantStatus(t, get(h), 200)
	r := get(h)
	wantStatus(t, r, 429)
	if got := rawHeader(r.Header, "RateLimit")[0]; !strings.HasPrefix(got, `"hour";r=0;`) {
		t.Errorf("got %s, want no tokens left for the hour", got)
	}
}
