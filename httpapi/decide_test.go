package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestMaxWaitBooksFutureTokens(t *testing.T) {
	node := newTestNode(t)
	node.post("/v1/take", `{"policy":"slow","key":"k","cost":2}`)
	for i, tc := range []struct {
		cost, maxWaitMS int64
		allowed         bool
		waitMS          int64
	}{
		{1, 1_799_999, false, 0}, // the next token is 30 minutes away
		{1, 1_800_000, true, 1_800_000},
		{1, 1_800_000, false, 0},
		{1, 86_400_000, true, 3_600_000},
		{2, 86_400_000, true, 7_200_000},
	} {
		r := node.post("/v1/take", fmt.Sprintf(`{"policy":"slow","key":"k","cost":%d,"max_wait_ms":%d}`, tc.cost, tc.maxWaitMS))
		d := decodeInto[api.Decision](t, r)
		name := fmt.Sprint("take ", i)
		testutil.Equal(t, name+": allowed", d.Allowed, tc.allowed)
		testutil.Equal(t, name+": wait", d.WaitMS, tc.waitMS)
		testutil.Equal(t, name+": remaining", d.Remaining, 0)
		testutil.Equal(t, name+": has a retry time", d.RetryAfterMS > 0, !tc.allowed)
	}
	// It also works in a batch.
	r := node.post("/v1/take/batch", `{"requests":[{"policy":"slow","key":"k","max_wait_ms":86400000},{"policy":"slow","key":"k"}]}`)
	if res := decodeInto[api.BatchResponse](t, r); res.Results[0].WaitMS != 9_000_000 || res.Results[1].Allowed {
		t.Errorf("got %s, want a wait of 9000000 ms and a denial", r.body)
	}
}

func TestShadowAllowsButReportsDenials(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies("name: dark\nenforcement: shadow\nlimits: [{name: hourly, rate: 2, per: 1h}]")
	wantResponse(t, node.post("/v1/take", `{"policy":"dark","key":"k","cost":2}`), 200, `"shadowed":false`)
	r := node.post("/v1/take?deny_status=429", `{"policy":"dark","key":"k"}`)
	wantResponse(t, r, 200, `{"allowed":true,"policy":"dark","key":"k","limit":2,"remaining":0,"retry_after_ms":1800000,`,
		`"source":"store"`, `"shadowed":true`)
}

func TestOffDoesNotNeedTheStore(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies("name: loose\nenforcement: off\nlimits: [{name: hourly, rate: 2, per: 1h}]")
	node.fail = api.NewProblem(api.NoLeader, "no leader")
	r := node.post("/v1/take", `{"policy":"loose","key":"k","cost":5}`)
	wantJSON(t, r.body, `{"allowed":true,"policy":"loose","key":"k","limit":2,"remaining":2,
		"retry_after_ms":0,"reset_after_ms":0,"mode":"strict","source":"off","policy_revision":5,
		"commit":{"shard":0,"index":0,"offset":0,"time_ns":0},
		"wait_ms":0,"shadowed":false,"duplicate":false}`)
}

func TestInlineLimitsAreValidatedAndApplied(t *testing.T) {
	node := newTestNode(t)
	r := node.post("/v1/take", `{"limits":[{"name":"b","rate":3,"per":"1s"}],"key":"k"}`)
	wantResponse(t, r, 200, `"limit":3,"remaining":2,`)
	p := wantProblem(t, node.post("/v1/take", `{"limits":[{"name":"b","rate":0,"per":"1s"}],"key":"k"}`), api.InvalidPolicy, "rate")
	if len(p.Errors) == 0 {
		t.Error("the errors are not listed")
	}
	r = node.post("/v1/take/batch", `{"requests":[{"limits":[{"name":"b","rate":0,"per":"1s"}],"key":"k"}]}`)
	if !strings.Contains(r.body, `"errors":[{"line":0,"path":"limits[0].rate"`) {
		t.Errorf("the errors are not listed in a batch: %s", r.body)
	}
}

func TestInlineLimitsMustBeEnabled(t *testing.T) {
	node := newTestNode(t, func(c *Config) {
		c.Limiter = limiter.New(limiter.Config{Catalog: c.Node.(*testNode), Shards: c.Node.(*testNode)})
	})
	wantProblem(t, node.post("/v1/take", `{"limits":[{"name":"b","rate":3,"per":"1s"}],"key":"k"}`),
		api.InvalidRequest, "--allow-inline-limits")
	wantProblem(t, node.post("/v1/take", `{"policy":"inline:redis 0 3 1000000000 3","key":"k"}`), api.InvalidRequest, "reserved")
}

func TestForwardNeverReturnsTheLeader(t *testing.T) {
	node := newTestNode(t)
	const body = `{"policy":"api","key":"user:42"}`
	node.set(func() { node.leader = limiter.Leader{ID: "n2", HTTP: "http://n2", Known: true} })
	r := node.post("/v1/take", body, neverForward)
	p := wantProblem(t, r, api.NotLeader, "")
	testutil.Equal(t, "leader", p.Leader, "http://n2")
	testutil.Equal(t, "shard", *p.Shard, 1)
	testutil.Equal(t, "slot map", p.SlotMapVersion, 1)
	wantProblem(t, node.post("/v1/take", body, "X-Rlstore-Forward: always"), api.InvalidRequest, "never")
	wantProblem(t, node.post("/v1/explain", body, neverForward), api.NotLeader, "")
	node.set(func() { node.leader.Known = false })
	wantProblem(t, node.post("/v1/take", body, neverForward), api.NoLeader, "")
}

func TestShardErrorsReachTheCaller(t *testing.T) {
	node := newTestNode(t)
	const body = `{"policy":"api","key":"user:42"}`
	for _, code := range []api.Code{api.Overloaded, api.OutcomeUnknown, api.Internal} {
		node.set(func() { node.fail = api.NewProblem(code, "fake") })
		wantProblem(t, node.post("/v1/take", body), code, "fake")
		wantProblem(t, node.post("/v1/take/batch", `{"atomic":true,"requests":[`+body+`]}`), code, "fake")
		for name, requests := range map[string]string{
			"one":         body,
			"two":         body + "," + body,
			"one invalid": body + `,{"policy":"nope","key":"k"}`,
		} {
			r := node.post("/v1/take/batch", `{"requests":[`+requests+`]}`)
			var res api.BatchResponse
			err := json.Unmarshal([]byte(r.body), &res)
			if err != nil || r.StatusCode != 200 || len(res.Results) != 1+strings.Count(requests, "},{") {
				t.Fatalf("%s: got %s %s, want a result for each request", name, r.Status, r.body)
			}
			for i, result := range res.Results {
				want := code
				if i == 1 && name == "one invalid" {
					want = api.UnknownPolicy
				}
				if p := result.Error; p == nil || p.Code != want || p.RequestID == "" || want == code && p.Detail != "fake" {
					t.Errorf("%s: result %d: got %s, want %s", name, i, r.body, want)
				}
			}
		}
	}
}

func TestDecisionsNameTheirSourceAndMode(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(`
name: soft
limits: [{rate: 2, per: 24h}]
mode: soft
sync_interval: 1m
---
name: leased
limits: [{rate: 10, per: 24h}]
mode: leased
---
name: open
limits: [{rate: 2, per: 24h}]
on_unavailable: open
---
name: local
limits: [{rate: 2, per: 24h}]
on_unavailable: local
`)
	noCommit := api.Commit{}
	take := func(policy, mode, source string, allowed bool, remaining int64) {
		t.Helper()
		r := node.post("/v1/take", `{"policy":"`+policy+`","key":"k"}`)
		d := decodeInto[api.Decision](t, r)
		testutil.Equal(t, "mode", d.Mode, mode)
		testutil.Equal(t, "source", d.Source, source)
		testutil.Equal(t, "allowed", d.Allowed, allowed)
		testutil.Equal(t, "remaining", d.Remaining, remaining)
		testutil.Equal(t, "has a retry time", d.RetryAfterMS > 0, !allowed)
		testutil.Equal(t, "has a commit", d.Commit != noCommit, source == "store")
	}
	take("soft", "soft", "soft", true, 1)
	take("soft", "soft", "soft", true, 0)
	take("soft", "soft", "soft", false, 0)
	take("leased", "leased", "store", true, 9) // the first take of a key goes to the store
	take("open", "strict", "store", true, 1)
	take("local", "strict", "store", true, 1)
	node.set(func() { node.fail = api.NewProblem(api.Overloaded, "a test") })
	for range 4 {
		take("open", "strict", "open", true, 2)
	}
	take("local", "strict", "local", true, 0)
	take("local", "strict", "local", false, 0)

	// In a batch, each policy follows its own on_unavailable. "api" is closed.
	r := node.post("/v1/take/batch",
		`{"requests":[{"policy":"open","key":"k"},{"policy":"api","key":"k"},{"policy":"soft","key":"other"}]}`)
	var out api.BatchResponse
	if err := json.Unmarshal([]byte(r.body), &out); err != nil || len(out.Results) != 3 {
		t.Fatalf("got %d %s, want 3 results", r.StatusCode, r.body)
	}
	testutil.Equal(t, "source of the open policy", out.Results[0].Source, "open")
	testutil.Equal(t, "error of the closed policy", out.Results[1].Error.Code, api.Overloaded)
	testutil.Equal(t, "source of the soft policy", out.Results[2].Source, "soft")
}
