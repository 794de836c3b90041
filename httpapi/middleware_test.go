package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

func TestBugsAre500sAndDoNotBlockOtherRequests(t *testing.T) {
	reset := wire.AppendResult(wire.BeginReply(nil, 1, api.Commit{}), &wire.Result{Status: wire.StatusReset})
	reset = wire.FinishReply(reset, 0, nil)
	for name, shard := range map[string]func(uint32, *limiter.Proposal){
		"panic":                  func(uint32, *limiter.Proposal) { panic("a bug") },
		"another kind of result": replyWith(reset),
	} {
		t.Log(name)
		node := newTestNode(t, withMemory(2*fairshare.RequestBytes))
		node.onSubmit(shard)
		for range 2 {
			wantProblem(t, node.post("/v1/take", `{"policy":"api","key":"k"}`), api.Internal, "")
			wantProblem(t, node.post("/v1/take/batch", `{"atomic":true,"requests":[{"policy":"api","key":"k"}]}`),
				api.Internal, "")
		}
		wantResponse(t, node.get("/livez"), 200)
	}
}

func TestAMalformedReplyHasAnUnknownOutcome(t *testing.T) {
	node := newTestNode(t)
	for _, reply := range [][]byte{nil, wire.FinishReply(wire.BeginReply(nil, 0, api.Commit{}), 0, nil)} {
		node.onSubmit(replyWith(reply))
		wantProblem(t, node.post("/v1/take", `{"policy":"api","key":"k"}`), api.OutcomeUnknown, "")
	}
}

func TestRequestsAreCountedByRouteAndStatus(t *testing.T) {
	node := newTestNode(t)
	node.post("/v1/take", `{"policy":"api","key":"secret-key"}`)
	node.post("/v1/take", `{"policy":"api","key":"secret-key"}`)
	node.post("/v1/take", `{}`)
	node.get("/secret-path")
	r := node.get("/metrics")
	wantResponse(t, r, 200,
		`{route="take",status="200"} 2`, `{route="take",status="400"} 1`, `{route="none",status="404"} 1`)
	wantWithout(t, r, "secret")
}

func TestCallersCanShortenTheTimeout(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.RequestTimeout = time.Hour })
	node.onSubmit(func(uint32, *limiter.Proposal) {})
	const body = `{"policy":"api","key":"k"}`
	wantProblem(t, node.post("/v1/take", body, "X-Rlstore-Timeout: 50ms"), api.Overloaded, "deadline")
	for _, wrong := range []string{"", "50", "-1s", "0s", "soon"} {
		r := node.post("/v1/take", body, "X-Rlstore-Timeout: "+wrong)
		wantProblem(t, r, api.InvalidRequest, "X-Rlstore-Timeout")
	}
	wantProblem(t, node.post("/v1/take", body, "X-Rlstore-Timeout: 50ms", "X-Rlstore-Timeout: 1h"),
		api.InvalidRequest, "X-Rlstore-Timeout")
}

func TestTimeoutEndsBeforeTheCallersAndWithinTheNodes(t *testing.T) {
	for header, want := range map[string]time.Duration{
		"": time.Second, "500ms": 450 * time.Millisecond, "10s": time.Second, "1050ms": 950 * time.Millisecond,
	} {
		r := httptest.NewRequest("POST", "/v1/take", nil)
		if header != "" {
			r.Header.Set(api.HeaderTimeout, header)
		}
		if got, err := timeoutOf(r, time.Second); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", header, got, err, want)
		}
	}
}

func TestEveryResponseCarriesARequestID(t *testing.T) {
	node := newTestNode(t)
	seen := map[string]bool{}
	for _, given := range []string{"", "has space", strings.Repeat("x", 65), "schön"} {
		for _, path := range []string{"/livez", "/nowhere", "/v1/policies/api"} {
			id := node.get(path, "X-Request-Id: "+given).Header.Get("X-Request-Id")
			if len(id) != 32 || seen[id] || id == given {
				t.Errorf("%s: the request id is %q, want a new one of 32 characters", path, id)
			}
			seen[id] = true
		}
	}
	wantHeader(t, node.get("/livez", "X-Request-Id: abc/1.2_3"), "X-Request-Id", "abc/1.2_3")
}
