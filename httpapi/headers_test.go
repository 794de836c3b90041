package httpapi

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dunglas/httpsfv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// The headers are written by hand. A library for structured fields must produce the same bytes.
func TestRateLimitHeadersAreStructuredFields(t *testing.T) {
	seed := testutil.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		res := multibudget.Result{Set: &wire.LimitSet{}, Result: wire.Result{Status: wire.StatusAllowed}}
		var policies, states httpsfv.List
		for i := range 1 + rng.IntN(4) {
			limit := wire.Limit{
				Name: fmt.Sprintf("l%d._-", i), Algorithm: wire.Algorithm(rng.IntN(4)),
				Rate: 1 + rng.Int64N(api.MaxCost), PerNS: 1 + rng.Int64N(1<<50), Burst: 1 + rng.Int64N(api.MaxCost),
			}
			if limit.Algorithm == wire.Concurrency {
				limit.Rate, limit.PerNS = 0, 0
			}
			v := wire.LimitValues{Remaining: rng.Int64N(limit.Burst), ResetAfterUS: rng.Uint64()}
			res.Set.Limits, res.Limits = append(res.Set.Limits, limit), append(res.Limits, v)

			p := httpsfv.NewItem(limit.Name)
			if limit.Algorithm == wire.Concurrency {
				p.Params.Add("q", min(limit.Burst, limitheader.MaxInteger))
				p.Params.Add("qu", "concurrent-requests")
			} else {
				w, q := wire.CeilDiv(uint64(limit.Window()), 1e9), big.NewInt(limit.Burst)
				if limit.Window()%time.Second != 0 {
					q.Mul(big.NewInt(limit.Rate), big.NewInt(w)).Mul(q, big.NewInt(1e9)).Div(q, big.NewInt(limit.PerNS))
				}
				if !q.IsInt64() {
					q.SetInt64(limitheader.MaxInteger)
				}
				p.Params.Add("q", min(max(q.Int64(), limit.Burst), limitheader.MaxInteger))
				p.Params.Add("w", w)
			}
			s := httpsfv.NewItem(limit.Name)
			s.Params.Add("r", min(v.Remaining, limitheader.MaxInteger))
			s.Params.Add("t", min(wire.CeilDiv(v.ResetAfterUS, 1e6), limitheader.MaxInteger))
			s.Params.Add("a", min(v.Remaining, limitheader.MaxInteger))
			s.Params.Add("w", min(wire.CeilDiv(v.ResetAfterUS, 1e6), limitheader.MaxInteger))
			policies, states = append(policies, p), append(states, s)
		}
		h := http.Header{}
		multibudget.Response{res}.HeaderLimits(nil).AddTo(h)
		for name, list := range map[string]httpsfv.List{"RateLimit-Policy": policies, "RateLimit": states} {
			want, err := httpsfv.Marshal(list)
			testutil.Must(t, err)
			if !slices.Equal(h[name], []string{want}) {
				t.Fatalf("%s: got %q, want %q", name, h[name], want)
			}
		}
	}
}

func TestXRateLimitHeadersAreOptIn(t *testing.T) {
	node := newTestNode(t)
	doc := `{"limits":[{"rate":2,"per":"1m"}],"headers":["x-ratelimit"]}`
	wantResponse(t, node.put("/v1/policies/old", doc), http.StatusCreated)
	take := func(policy string) string {
		h := node.post("/v1/take?deny_status=429", `{"policy":"`+policy+`","key":"k"}`).Header
		values := slices.Concat(h["X-Ratelimit-Limit"], h["X-Ratelimit-Remaining"], h["X-Ratelimit-Reset"])
		return strings.Join(values, " ")
	}
	for _, want := range []string{"2 1 30", "2 0 60", "2 0 30"} {
		testutil.Equal(t, "limit, remaining and reset", take("old"), want)
	}
	testutil.Equal(t, "a policy without them", take("api"), "")
}

func TestRateLimitHeadersOfEachAlgorithm(t *testing.T) {
	node := newTestNode(t)
	node.advance(93200 * time.Millisecond)
	node.addPolicies(`
name: mixed
limits:
- {name: sliding, algorithm: sliding_window, rate: 10, per: 1m}
- {name: month, algorithm: fixed_window, rate: 1000, per: month}
- {name: hour, algorithm: fixed_window, rate: 100, per: 1h}`)
	r := node.post("/v1/take", `{"policy":"mixed","key":"k","cost":10}`)
	wantHeader(t, r, "RateLimit-Policy", `"sliding";q=10;w=60, "month";q=1000;w=2678400, "hour";q=100;w=3600`)
	wantHeader(t, r, "RateLimit",
		`"sliding";r=0;t=60;a=0;w=60, "month";r=990;t=2678307;a=990;w=2678307, "hour";r=90;t=3507;a=90;w=3507`)
}

func TestNoHeaderDescribesAHiddenPolicy(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`
{name: site, limits: [{name: all, rate: 100, per: 1h}], headers: [x-ratelimit]}
---
{name: login, limits: [{name: tries, rate: 1, per: 1h}], headers: [none]}`)
	for _, r := range []response{
		node.get("/v1/check/login,site"), node.get("/v1/check/site,login"),
		node.post("/v1/take", `{"policy":"site","key":"k","also":[{"policy":"login","key":"k"}]}`),
	} {
		wantHeader(t, r, "RateLimit-Policy", `"all";q=100;w=3600`)
		wantHeader(t, r, "X-RateLimit-Limit", "100")
	}
	r := node.post("/v1/take", `{"policy":"login","key":"k"}`, api.HeaderHeaders+": true")
	wantHeader(t, r, "RateLimit", "")
	wantResponse(t, r, http.StatusOK, `"remaining":0`, `"headers":{"Retry-After":"3600"}`)
	wantWithout(t, r, "tightest")
}

func TestTimesAreRoundedUp(t *testing.T) {
	for _, tc := range []struct {
		rate, per, burst, want int64
	}{
		{100, 1e9, 200, 2},
		{1000, 1e9, 1, 1},
		{3, 1e9, 10, 4},
		{1, 3600e9, 2, 7200},
		{1, 31_622_400e9, 1<<31 - 1, 9_223_372_037}, // the longest time.Duration
		{1 << 30, 1e9, 1<<31 - 1, 2},
		{0, 1, 1, 9_223_372_037},
	} {
		limit := wire.Limit{Rate: tc.rate, PerNS: tc.per, Burst: tc.burst}
		testutil.Equal(t, fmt.Sprintf("the window of %+v", limit), wire.CeilDiv(uint64(limit.Window()), 1e9), tc.want)
	}
	for v, want := range map[uint64]int64{0: 0, 1: 1, 999: 1, 1000: 1, 1001: 2, 1<<64 - 1: 18446744073709552} {
		testutil.Equal(t, fmt.Sprint(v), wire.CeilDiv(v, 1000), want)
	}
}
