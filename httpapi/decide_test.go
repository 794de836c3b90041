package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter"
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
		if d.Allowed != tc.allowed || d.WaitMS != tc.waitMS || d.Remaining != 0 || tc.allowed != (d.RetryAfterMS == 0) {
			t.Errorf("take %d: got %+v, want %+v", i, d, tc)
		}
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
	node := newTestNode(t, func(c *Config) { c.AllowInline = false })
	wantProblem(t, node.post("/v1/take", `{"limits":[{"name":"b","rate":3,"per":"1s"}],"key":"k"}`), api.InvalidRequest, "--allow-inline-limits")
}

func TestForwardNeverReturnsTheLeader(t *testing.T) {
	node := newTestNode(t)
	const body = `{"policy":"api","key":"user:42"}`
	node.set(func() { node.leader = limiter.Leader{ID: "n2", HTTP: "http://n2", Known: true} })
	r := node.post("/v1/take", body, neverForward)
	if p := wantProblem(t, r, api.NotLeader, ""); p.Leader != "http://n2" || p.Shard == nil || *p.Shard != 1 || p.SlotMapVersion != 1 {
		t.Errorf("got %s, want leader n2, shard 1 and slot map 1", r.body)
	}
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
		for name, requests := range map[string]string{"one": body, "two": body + "," + body, "one invalid": body + `,{"policy":"nope","key":"k"}`} {
			r := node.post("/v1/take/batch", `{"requests":[`+requests+`]}`)
			var res api.BatchResponse
			if err := json.Unmarshal([]byte(r.body), &res); err != nil || r.StatusCode != 200 || len(res.Results) != 1+strings.Count(requests, "},{") {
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

func TestReplyWithTooFewResultsIsAnError(t *testing.T) {
	if err := new(answer).decodeNext(&api.Reply{}); err == nil || err.Error() != "the reply has only 0 results" {
		t.Errorf("got the error %v, want one about the missing result", err)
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
		if d.Mode != mode || d.Source != source || d.Allowed != allowed || d.Remaining != remaining || d.Allowed == (d.RetryAfterMS > 0) ||
			(d.Commit == noCommit) != (source != "store") {
			t.Errorf("%s: %s\nwant mode %s, source %s, allowed %v, remaining %d", policy, r.body, mode, source, allowed, remaining)
		}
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
	r := node.post("/v1/take/batch", `{"requests":[{"policy":"open","key":"k"},{"policy":"api","key":"k"},{"policy":"soft","key":"other"}]}`)
	var out api.BatchResponse
	if err := json.Unmarshal([]byte(r.body), &out); err != nil || len(out.Results) != 3 {
		t.Fatalf("got %d %s, want 3 results", r.StatusCode, r.body)
	}
	if got := out.Results; got[0].Decision == nil || got[0].Source != "open" || got[1].Error == nil || got[1].Error.Code != api.Overloaded ||
		got[2].Decision == nil || got[2].Source != "soft" {
		t.Errorf("got %s, want open, overloaded and soft", r.body)
	}
}
