package rlhttp_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// logTo appends the middleware's errors to log.
func logTo(log *string) rlhttp.Option {
	return rlhttp.OnError(func(_ *http.Request, err error) { *log += err.Error() })
}

func TestTheDefaultKeyRefusesOnlyRequestsFromAnUntrustedProxy(t *testing.T) {
	c := rltest.New(t, "{name: address, limits: [{rate: 100, per: 1h}]}").Client()
	var log string
	byDefault := rlhttp.New(c, "address", logTo(&log))(hello)
	withKey := func(f rlhttp.KeyFunc) http.Handler {
		return rlhttp.New(c, "address", rlhttp.WithKey(f), rlhttp.WithAnonymous(rlhttp.ByIP()), logTo(&log))(hello)
	}
	for name, tc := range map[string]struct {
		peer, forwardedFor string
		handler            http.Handler
		status             int
	}{
		"private":         {"10.0.0.1:80", "192.0.2.7", byDefault, 500},
		"loopback":        {"127.0.0.6:80", "192.0.2.7", byDefault, 500},
		"IPv6 loopback":   {"[::1]:80", "192.0.2.7", byDefault, 500},
		"Istio over IPv6": {"[::6]:80", "192.0.2.7", byDefault, 500},
		"private IPv6":    {"[fd00::1:2:3:4:5]:80", "192.0.2.7", byDefault, 500},
		"a similar hop":   {"10.0.0.1:80", "10.0.0.12", byDefault, 500},
		"failing open": {"10.0.0.1:80", "192.0.2.7",
			rlhttp.New(c, "address", rlhttp.FailOpen(), logTo(&log))(hello), 500},
		"public":               {"198.51.100.1:80", "192.0.2.7", byDefault, 200},
		"a health check":       {"10.0.0.1:80", "", byDefault, 200},
		"after RealIP":         {"10.0.0.7", "192.0.2.7, 10.0.0.7", byDefault, 200},
		"a trusted proxy":      {"10.0.0.1:80", "192.0.2.7", withKey(rlhttp.ByIP(netip.MustParsePrefix("10.0.0.0/8"))), 200},
		"an explicit key":      {"10.0.0.1:80", "192.0.2.7", withKey(rlhttp.ByIP()), 200},
		"an explicit fallback": {"10.0.0.1:80", "192.0.2.7", withKey(rlhttp.ByHeader("Missing")), 200},
	} {
		log = ""
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = tc.peer
		if tc.forwardedFor != "" {
			r.Header.Set("X-Forwarded-For", tc.forwardedFor)
		}
		w := httptest.NewRecorder()
		tc.handler.ServeHTTP(w, r)
		testutil.Equal(t, name, w.Code, tc.status)
		testutil.Equal(t, name+": the log names the setting", strings.Contains(log, "rlhttp.ByIP"), tc.status == 500)
	}
}

func TestAHeaderThatCallersCanForgeIsRefusedAtSetup(t *testing.T) {
	for _, name := range []string{"X-Forwarded-For", "x-forwarded-for", "Forwarded"} {
		func() {
			defer func() { testutil.Contains(t, "the panic", fmt.Sprint(recover()), "rlhttp.ByIP") }()
			rlhttp.ByHeader(name)
		}()
	}
}

func TestASecretHeaderIsNeverTheKey(t *testing.T) {
	for _, name := range []string{"X-Api-Key", "authorization"} {
		c := rltest.New(t, policies).Client()
		var log string
		byHeader := rlhttp.ByHeader(name)
		raw := rlhttp.New(c, "api", rlhttp.WithKey(byHeader), rlhttp.WithAnonymous(rlhttp.ByIP()), logTo(&log))(hello)
		wantStatus(t, get(raw, name, "sk_1"), 500)
		testutil.Contains(t, "the log", log, "rlhttp.Hashed")
		testutil.Equal(t, "the log has the secret", strings.Contains(log, "sk_1"), false)
		wantStatus(t, get(raw), 200)
		state, err := c.Peek(t.Context(), "api", "sk_1")
		testutil.Must(t, err)
		testutil.Equal(t, "the secret's tokens", state.Remaining, 2)

		own := func(r *http.Request) string { return "customer-" + byHeader(r)[3:] }
		wantStatus(t, get(rlhttp.New(c, "api", rlhttp.WithKey(own))(hello), name, "sk_1"), 200)
	}
}

func TestAllSpellingsOfABearerTokenShareABucket(t *testing.T) {
	byToken := rlhttp.WithKey(rlhttp.Hashed(rlhttp.ByHeader("Authorization")))
	h := rlhttp.New(rltest.New(t, policies).Client(), "api", byToken)(hello)
	wantStatus(t, get(h, "Authorization", "Bearer k"), 200)
	wantStatus(t, get(h, "Authorization", "bearer k"), 200)
	wantStatus(t, get(h, "Authorization", "BEARER \t k"), 429)
	wantStatus(t, get(h, "Authorization", "Bearer K"), 200)
}

func TestANegativeCostIsRejected(t *testing.T) {
	c := rltest.New(t, "{name: slots, limits: [{algorithm: concurrency, max: 1}]}\n---"+policies).Client()
	chunked := rlhttp.WithCost(func(*http.Request) int64 { return -1 })
	wantStatus(t, get(rlhttp.New(c, "api", chunked, rlhttp.FailOpen())(hello)), 400)
	wantStatus(t, get(rlhttp.New(c, "slots", chunked, rlhttp.WithPermit())(hello)), 400)
}

func TestAnAddressIsNotBilledInPlaceOfACustomer(t *testing.T) {
	const billed = "{name: month, rate: 100, per: month, keep: 2}"
	const address = "192.0.2.1"
	for name, tc := range map[string]struct {
		fields  string
		options []rlhttp.Option
		status  int
	}{
		"billed": {"limits: [" + billed + "]", nil, 400},
		"a permit": {"limits: [" + billed + ", {name: slots, algorithm: concurrency, max: 1}]",
			[]rlhttp.Option{rlhttp.WithPermit()}, 400},
		"failing open":     {"limits: [" + billed + "]", []rlhttp.Option{rlhttp.FailOpen()}, 400},
		"not billed":       {"limits: [{rate: 100, per: month}]", nil, 200},
		"only credits":     {"limits: [{rate: 100, per: month, credits: true}]", nil, 200},
		"on trial":         {"limits: [" + billed + "], enforcement: shadow", nil, 200},
		"limits for them":  {"limits: [" + billed + "], anonymous: {limits: [" + billed + "]}", nil, 200},
		"keyed by address": {"limits: [" + billed + "]", []rlhttp.Option{rlhttp.WithKey(rlhttp.ByIP())}, 200},
		"another fallback": {"limits: [" + billed + "]",
			[]rlhttp.Option{rlhttp.WithAnonymous(func(*http.Request) string { return "visitors" })}, 200},
	} {
		t.Run(name, func(t *testing.T) {
			c := rltest.New(t, "{name: plans, "+tc.fields+"}").Client()
			var log string
			options := []rlhttp.Option{
				rlhttp.WithKey(rlhttp.ByHeader("X-User")), rlhttp.WithAnonymous(rlhttp.ByIP()), logTo(&log),
			}
			h := rlhttp.New(c, "plans", append(options, tc.options...)...)(hello)
			for range 3 {
				wantStatus(t, get(h), tc.status)
			}
			wantStatus(t, get(h, "X-User", "ann"), 200)
			if tc.status == 200 {
				return
			}
			testutil.Contains(t, "the log", log, "after authentication")
			state, err := c.Peek(t.Context(), "plans", address, client.Anonymous())
			testutil.Must(t, err)
			for _, l := range state.Limits {
				testutil.Equal(t, "the address's use of "+l.Name, l.Used, 0)
			}
		})
	}
}

// countsExplains is a client that counts its calls of Explain.
type countsExplains struct {
	*client.Client
	calls int
}

func (c *countsExplains) Explain(ctx context.Context, policy, key string, cost int64,
	opts ...client.TakeOption) (api.Explanation, error) {
	c.calls++
	return c.Client.Explain(ctx, policy, key, cost, opts...)
}

func TestRequestsWithoutAKeyShareOneCheck(t *testing.T) {
	for name, tc := range map[string]struct {
		fields string
		outage rltest.Outage
		status int
	}{
		"healthy":      {"mode: strict", rltest.Healthy, 400},
		"failing open": {"on_unavailable: open", rltest.NoLeader, 200},
		"soft":         {"mode: soft", rltest.NoLeader, 400},
	} {
		t.Run(name, func(t *testing.T) {
			store := rltest.New(t, "{name: plans, limits: [{rate: 100, per: month, keep: 2}], "+tc.fields+"}")
			c := &countsExplains{Client: store.Client(client.WithTimeout(500 * time.Millisecond))}
			h := rlhttp.New(c, "plans", rlhttp.WithKey(rlhttp.ByHeader("X-User")), rlhttp.WithAnonymous(rlhttp.ByIP()),
				logTo(new(string)))(hello)
			wantStatus(t, get(h, "X-User", "ann"), 200)
			wantStatus(t, get(h), 400)
			store.SetOutage(tc.outage)
			c.calls = 0
			for range 5 {
				wantStatus(t, get(h), tc.status)
			}
			if c.calls > 1 {
				t.Errorf("5 requests made %d calls of Explain", c.calls)
			}
		})
	}
}
