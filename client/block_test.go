package client_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rlrate"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The tests in this file check blocks, actions and shadow limits, over JSON and with the Go client.

const blockPolicy = `
name: p
block_for: 1h
check: {key: ["header:User"]}
limits: [{name: real, rate: 2, per: 2m}, {name: new, rate: 1, per: 24h, enforcement: shadow}]`

func putAction(t *testing.T, c *client.Client, key, action string) {
	t.Helper()
	_, err := c.PutOverride(t.Context(), "p", api.Override{Key: key, Action: action})
	testutil.Must(t, err)
}

func TestEveryJSONRouteFollowsBlocksActionsAndShadowLimits(t *testing.T) {
	store := rltest.New(t, blockPolicy+`
---
{name: trial, limits: [{rate: 1, per: 1h, enforcement: shadow}]}
---
{name: jobs, block_for: 1h, limits: [{algorithm: concurrency, max: 1}]}`)
	c := store.Client()
	want := func(route, policy, key, more string, parts ...string) {
		t.Helper()
		body := fmt.Sprintf(`{"policy":%q,"key":%q%s}`, policy, key, more)
		if route == "take/batch" {
			body = `{"requests":[` + body + `]}`
		}
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v1/"+route, strings.NewReader(body))
		r.Header.Set("Content-Type", api.MediaJSON)
		store.ServeHTTP(w, r)
		testutil.Contains(t, route+" "+body, w.Body.String(), parts...)
	}
	const allowed, denied, override = `"allowed":true`, `"allowed":false`, `"source":"override"`
	decisions := []string{"take", "take/batch", "reservations"}

	want("take", "p", "k", "", allowed, `"shadowed":false`, `"shadow":true`)
	want("take/batch", "p", "k", "", allowed, `"shadowed":true`, `"shadowed_by":"new"`, `"limit":2,"remaining":0`)
	want("take?deny_status=429", "p", "k", "", `"retry_after_ms":3600000`, `"violated-policies":["real","(block)"]`)
	store.Advance(30 * time.Minute)
	for _, route := range decisions {
		want(route, "p", "k", "", denied, `"limit":0,"remaining":0,"retry_after_ms":1800000`)
	}
	want("refund", "p", "k", "", `"refunded":0`)
	want("peek", "p", "k", "", `"limit":0,"remaining":0,"retry_after_ms":1800000`)
	want("explain", "p", "k", "", `"passes":false`, `"binding":"(block)"`, `"blocked_for_ms":1800000`)
	want("reset", "p", "k", "", `"reset":true`)
	want("reservations", "p", "k", `,"cost":2`, allowed, `"shadowed_by":"new"`)

	putAction(t, c, "k", api.ActionAllow) // its bucket is empty
	putAction(t, c, "bad", api.ActionDeny)
	for _, route := range decisions {
		want(route, "p", "k", `,"cost":9`, allowed, override)
		want(route, "p", "bad", `,"cost":9`, denied, override)
	}
	want("peek", "p", "k", "", override, `"key":"k","limit":2,"remaining":0,"retry_after_ms":0`)
	want("explain", "p", "k", `,"cost":9`, override, `"passes":true`, `"action":"allow"`)
	want("refund", "p", "k", "", override)
	want("peek", "p", "bad", "", override, `"retry_after_ms":60000`)
	want("explain", "p", "bad", "", override, `"passes":false`, `"action":"deny"`)

	want("permits", "jobs", "k", "", allowed)
	want("permits", "jobs", "k", "", denied, `"retry_after_ms":3600000`)
	for action, verdict := range map[string]string{api.ActionAllow: allowed, api.ActionDeny: denied} {
		_, err := c.PutOverride(t.Context(), "jobs", api.Override{Key: action, Action: action})
		testutil.Must(t, err)
		for range 2 {
			want("permits", "jobs", action, "", verdict, override)
		}
	}

	want("take", "trial", "k", "", allowed)
	want("explain", "trial", "k", "", `"passes":false`, `"enforcement":"shadow"`, `"policy_enforcement":"enforce"`)
}

func TestChecksAndMiddlewareSendTheSameHeaders(t *testing.T) {
	for name, handler := range map[string]func(*rltest.Store) http.Handler{
		"check": func(s *rltest.Store) http.Handler { return s },
		"rlhttp": func(s *rltest.Store) http.Handler {
			key := rlhttp.WithKey(func(r *http.Request) string { return r.Header.Get("User") })
			return rlhttp.New(s.Client(), "p", key)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		},
	} {
		store := rltest.New(t, blockPolicy)
		putAction(t, store.Client(), "good", api.ActionAllow)
		putAction(t, store.Client(), "bad", api.ActionDeny)
		h := handler(store)
		for _, step := range []struct{ user, want string }{
			{"k", `200 [] ["real";r=1;t=60;a=1;w=60]`},
			{"k", `200 [] ["real";r=0;t=120;a=0;w=120]`},
			{"k", `429 [3600] ["real";r=0;t=3600;a=0;w=3600, "(block)";r=0;t=3600;a=0;w=3600]`},
			{"k", `429 [3600] ["real";r=0;t=60;a=0;w=60, "(block)";r=0;t=3600;a=0;w=3600]`},
			{"good", `200 [] ["real";r=2;t=0;a=2;w=0]`},
			{"bad", `429 [60] ["real";r=2;t=0;a=2;w=0, "(deny)";r=0;t=60;a=0;w=60]`},
		} {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/v1/check/p", nil)
			r.Header.Set("User", step.user)
			h.ServeHTTP(w, r)
			header := map[string][]string(w.Header()) // RateLimit is not in canonical form
			testutil.Equal(t, name, fmt.Sprint(w.Code, header["Retry-After"], header["RateLimit"]), step.want)
		}
	}
}

func TestRefundReturnsOnlyWhatWasCharged(t *testing.T) {
	c := rltest.New(t, blockPolicy).Client()
	wantLeft := func(want string) {
		t.Helper()
		s, err := c.Peek(t.Context(), "p", "k")
		testutil.Must(t, err)
		testutil.Equal(t, "tokens left", fmt.Sprint(s.Limits[0].Remaining, s.Limits[1].Remaining), want)
	}
	mustTake(t, c, "p", "k")
	d := mustTake(t, c, "p", "k")
	testutil.Equal(t, "ShadowedBy", d.ShadowedBy, "new")
	testutil.Must(t, c.Refund(t.Context(), d))
	wantLeft("1 0")

	putAction(t, c, "k", api.ActionAllow)
	d = mustTake(t, c, "p", "k")
	testutil.Must(t, c.DeleteOverride(t.Context(), "p", "k"))
	testutil.Must(t, c.Refund(t.Context(), d))
	wantLeft("1 0")
}

func TestAnActionReachesAKeyThatIsDecidedFromMemory(t *testing.T) {
	for mode, source := range map[string]string{"leased": api.SourceLease, "soft": api.SourceSoft} {
		for _, action := range []string{api.ActionAllow, api.ActionDeny} {
			for name, via := range map[string]func(*testing.T, *rltest.Store) way{"node": viaHTTP, "client": viaTake} {
				t.Run(mode+"/"+action+"/"+name, func(t *testing.T) {
					policy := "{name: p, limits: [{rate: 1000, per: 1s}], mode: " + mode + "}"
					withStore(t, policy, func(t *testing.T, store *rltest.Store) {
						w := via(t, store)
						// wantSoon takes for longer than lease_ttl, and checks the takes at the end.
						wantSoon := func(source string, allowed bool) {
							t.Helper()
							for i := range 120 {
								d := w.take(1, 0)
								if i >= 100 && (d.Source != source || d.Allowed != allowed) {
									t.Fatalf("take %d: got %s, %t, want %s, %t", i, d.Source, d.Allowed, source, allowed)
								}
								time.Sleep(50 * time.Millisecond)
							}
						}
						wantSoon(source, true)
						putAction(t, store.Client(), "k", action)
						wantSoon(api.SourceOverride, action == api.ActionAllow)
						testutil.Must(t, store.Client().DeleteOverride(t.Context(), "p", "k"))
						wantSoon(source, true)
					})
				})
			}
		}
	}
}

func TestARateLimiterWaitsForTheEndOfABlock(t *testing.T) {
	withStore(t, blockPolicy, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		l, start := rlrate.New(c, "p", "k"), time.Now()
		for l.Allow() {
		}
		testutil.Equal(t, "burst and tokens", fmt.Sprint(l.Burst(), l.Tokens()), "2 0")
		short, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantError(t, "a short wait", l.Wait(short), context.DeadlineExceeded)
		testutil.Must(t, l.Wait(t.Context()))
		testutil.Between(t, "the wait", time.Since(start), time.Hour, time.Hour+time.Second)

		putAction(t, c, "k", api.ActionDeny)
		testutil.Contains(t, "the error", fmt.Sprint(l.Wait(t.Context())), "an override of policy p denies all takes")
	})
}

func TestAnExemptKeyHasTheWaitOfItsDeniedAtomicBatch(t *testing.T) {
	withStore(t, "{name: p, limits: [{rate: 1, per: 1h, burst: 1}]}", func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		putAction(t, c, "{t}free", api.ActionAllow)
		mustTake(t, c, "p", "{t}empty")
		results, err := c.TakeBatch(t.Context(),
			[]client.Request{{Policy: "p", Key: "{t}free"}, {Policy: "p", Key: "{t}empty"}}, client.Atomic())
		testutil.Must(t, err)
		for _, r := range results {
			testutil.Equal(t, r.Key+": allowed", r.Allowed, false)
			testutil.Equal(t, r.Key+": the wait", r.RetryAfter, time.Hour)
		}
	})
}
