package httpapi

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestBatchResultsAndErrorsAreInOrder(t *testing.T) {
	node := newTestNode(t)
	r := node.post("/v1/take/batch", `{"requests":[
		{"policy":"slow","key":"a","cost":2},
		{"policy":"slow","key":""},
		{"policy":"nope","key":"a"},
		{"policy":"slow","key":"a"},
		{"policy":"slow","key":"a","cost":0},
		{"policy":"slow","key":"a","cost":-5},
		{"policy":"slow","key":"a","cost":9007199254740992},
		{"policy":"slow","key":"a","cost":3},
		{"policy":"slow","limits":[],"key":"a"},
		{"key":"a"},
		{"policy":"slow","key":"a","max_wait_ms":-5},
		{"policy":"slow","key":"user:42"},
		{"policy":"slow"}]}`)
	res := decodeInto[api.BatchResponse](t, r)
	want := []string{"allowed", "invalid-request", "unknown-policy", "denied", "invalid-request", "invalid-request", "invalid-request",
		"cost-exceeds-burst", "invalid-request", "invalid-request", "invalid-request", "allowed", "invalid-request"}
	for i, got := range res.Results {
		outcome := "denied"
		switch {
		case got.Error != nil && got.Decision != nil:
			t.Fatalf("result %d has both a decision and an error: %s", i, r.body)
		case got.Error != nil:
			outcome = string(got.Error.Code)
			if got.Error.Status == 0 || got.Error.Outcome != api.NotApplied || got.Error.Detail == "" {
				t.Errorf("result %d: got %+v, want a status, a detail and the outcome not_applied", i, got.Error)
			}
		case got.Allowed:
			outcome = "allowed"
		}
		if outcome != want[i] {
			t.Errorf("result %d: %s, want %s", i, outcome, want[i])
		}
	}
	if len(res.Results) != len(want) {
		t.Errorf("got %d results, want %d", len(res.Results), len(want))
	}
	if r.Header.Get("RateLimit") != "" {
		t.Error("a batch has a RateLimit header")
	}
	wantJSON(t, node.post("/v1/take/batch", `{"atomic":false,"requests":[{"policy":"api","key":"user:42"}]}`).body,
		`{"results":[{"allowed":true,"policy":"api","key":"user:42","limit":200,"remaining":199,
		"retry_after_ms":0,"reset_after_ms":10,"mode":"strict","source":"store","policy_revision":2,
		"commit":{"shard":1,"index":11,"offset":0,"time_ns":3600000000000},
		"wait_ms":0,"shadowed":false,"duplicate":false}]}`)
}

func TestAtomicBatchChargesAllOrNone(t *testing.T) {
	node := newTestNode(t)
	r := node.post("/v1/take/batch", `{"atomic":true,"requests":[{"policy":"slow","key":"a{t}","cost":2},{"policy":"slow","key":"b{t}"}]}`)
	if strings.Count(r.body, `"allowed":true`) != 2 {
		t.Fatalf("got %s, want both takes allowed", r.body)
	}
	r = node.post("/v1/take/batch", `{"atomic":true,"requests":[{"policy":"slow","key":"b{t}"},{"policy":"slow","key":"a{t}"}]}`)
	if strings.Count(r.body, `"allowed":false`) != 2 {
		t.Errorf("got %s, want both takes denied", r.body)
	}
	r = node.post("/v1/peek", `{"policy":"slow","key":"b{t}"}`)
	if !strings.Contains(r.body, `"remaining":1,`) {
		t.Error("a denied atomic batch charged tokens: ", r.body)
	}
	wantProblem(t, node.post("/v1/take/batch",
		`{"atomic":true,"requests":[{"policy":"api","key":"user:42"},{"policy":"api","key":"`+keyInShard(2)+`"}]}`),
		api.CrossShard, "user:42")
	wantProblem(t, node.post("/v1/take/batch", `{"atomic":true,"requests":[{"policy":"api","key":"k"},{"policy":"api","key":""}]}`),
		api.InvalidRequest, "request 1: ")
	wantProblem(t, node.post("/v1/take/batch", `{"atomic":true,"requests":[{"policy":"api","key":"k"},{"policy":"nope","key":"k"}]}`),
		api.UnknownPolicy, "request 1: ")
}

func TestProblemsInABatchAreComplete(t *testing.T) {
	node := newTestNode(t)
	node.set(func() { node.leader = limiter.Leader{ID: "n2", HTTP: "http://n2", Known: true} })
	r := node.post("/v1/take/batch", `{"requests":[
		{"policy":"api","key":"user:42"},{"policy":"api","key":"user:3"},{"policy":"none","key":"user:3"},{"policy":"api","key":""}]}`,
		neverForward, "X-Request-Id: one")
	var res api.BatchResponse
	if err := json.Unmarshal([]byte(r.body), &res); err != nil || len(res.Results) != 4 {
		t.Fatalf("got %s %s (%v), want 4 results", r.Status, r.body, err)
	}
	for i, want := range []api.Code{api.NotLeader, "", api.UnknownPolicy, api.InvalidRequest} {
		p := res.Results[i].Error
		switch {
		case want == "" && p == nil:
		case p == nil || p.Code != want:
			t.Errorf("result %d is %+v, want %s", i, p, want)
		case p.Instance != "/v1/take/batch" || p.RequestID != "one":
			t.Errorf("result %d has instance %q and request id %q, want the request's", i, p.Instance, p.RequestID)
		case want == api.NotLeader && (p.Leader != "http://n2" || p.Shard == nil || *p.Shard != 1 || p.SlotMapVersion != 1):
			t.Errorf("result %d does not name the leader: %s", i, r.body)
		case want != api.NotLeader && p.Shard != nil:
			t.Errorf("result %d names a shard: %s", i, r.body)
		}
	}
}

func TestBinaryBatchesMustMatchTheirRoute(t *testing.T) {
	node := newTestNode(t)
	op := func(kind wire.Kind, cost int64) *wire.Batch {
		b := &wire.Batch{}
		b.Add(wire.Op{Kind: kind, Policy: b.Ref("api"), Cost: cost, Key: "user:42"})
		return b
	}
	send := func(path string, b *wire.Batch) response {
		return node.do("POST", path, string(wire.AppendBatch(nil, b)), "Content-Type: "+api.MediaBatch)
	}
	all := op(wire.Take, 10)
	all.Ops = append(all.Ops, append(append(op(wire.Peek, 0).Ops, op(wire.Refund, 3).Ops...), op(wire.Reset, 0).Ops...)...)
	all.N = 4
	for _, tc := range []struct {
		path   string
		batch  *wire.Batch
		status []wire.Status
	}{
		{"/v1/take", op(wire.Take, 1), []wire.Status{wire.StatusAllowed}},
		{"/v1/peek", op(wire.Peek, 0), []wire.Status{wire.StatusState}},
		{"/v1/refund", op(wire.Refund, 1), []wire.Status{wire.StatusRefunded}},
		{"/v1/reset", op(wire.Reset, 0), []wire.Status{wire.StatusReset}},
		{"/v1/take/batch", all, []wire.Status{wire.StatusAllowed, wire.StatusState, wire.StatusRefunded, wire.StatusReset}},
		{"/v1/take", op(wire.Take, 201), []wire.Status{wire.StatusError}},
	} {
		r := send(tc.path, tc.batch)
		if r.StatusCode != 200 || r.Header.Get("Content-Type") != api.MediaBatch || r.Header.Get(api.HeaderSlotMap) != "1" {
			t.Errorf("%s: got %s %v, want a binary reply with the slot map's version", tc.path, r.Status, r.Header)
			continue
		}
		rep, err := wire.DecodeReply([]byte(r.body))
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range tc.status {
			var res wire.Result
			if ok, err := rep.Next(&res); !ok || err != nil || res.Status != want {
				t.Errorf("%s: result %d: got %+v, error %v; want %v", tc.path, i, res, err, want)
			}
		}
	}
	wantProblem(t, send("/v1/take", op(wire.Peek, 0)), api.InvalidRequest, "operation 0 is a peek")
	wantProblem(t, send("/v1/reset", all), api.InvalidRequest, "operation 0 is a take")
	wantProblem(t, send("/v1/peek?consistency=stale", op(wire.Peek, 0)), api.InvalidRequest, "stale")
	wantProblem(t, send("/v1/take?deny_status=429", op(wire.Take, 1)), api.InvalidRequest, "deny_status")
	wantProblem(t, node.do("POST", "/v1/take", "junk", "Content-Type: "+api.MediaBatch), api.InvalidRequest, "binary batch")
	wantProblem(t, node.do("POST", "/v1/take", "", "Content-Type: "+api.MediaBatch), api.InvalidRequest, "binary batch")
}
