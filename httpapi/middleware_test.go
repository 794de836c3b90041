package httpapi

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	promtest "github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/httpapi/quota"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/wire"
)

// panickingLimiter simulates a bug.
type panickingLimiter struct{ Limiter }

func (panickingLimiter) Do(context.Context, *wire.Batch, limiter.Options) ([]byte, error) {
	panic("a bug")
}

// garbageLimiter returns a fixed, invalid reply.
type garbageLimiter struct {
	Limiter
	reply []byte
}

func (g garbageLimiter) Do(context.Context, *wire.Batch, limiter.Options) ([]byte, error) {
	return g.reply, nil
}

func TestBugsAre500sAndDoNotBlockOtherRequests(t *testing.T) {
	empty := wire.FinishReply(wire.BeginReply(nil, 0, api.Commit{}), 0, nil)
	reset := wire.FinishReply(wire.AppendResult(wire.BeginReply(nil, 1, api.Commit{}), &wire.Result{Status: wire.StatusReset}), 0, nil)
	for name, l := range map[string]Limiter{
		"panic":                  panickingLimiter{},
		"no reply":               garbageLimiter{},
		"no result":              garbageLimiter{reply: empty},
		"another kind of result": garbageLimiter{reply: reset},
	} {
		node := newTestNode(t, func(c *Config) { c.Limiter = l })
		node.service.inFlight = quota.NewPool(2 * quota.RequestBytes)
		for range 2 {
			wantProblem(t, node.post("/v1/take", `{"policy":"api","key":"k"}`), api.Internal, "")
			wantProblem(t, node.post("/v1/take/batch", `{"requests":[{"policy":"api","key":"k"}]}`), api.Internal, "")
		}
		if r := node.do("GET", "/livez", ""); r.StatusCode != 200 {
			t.Errorf("%s: /livez returns %s, want 200", name, r.Status)
		}
	}
}

func TestRequestsAreCountedByRouteAndStatus(t *testing.T) {
	node := newTestNode(t)
	node.post("/v1/take", `{"policy":"api","key":"secret-key"}`)
	node.post("/v1/take", `{"policy":"api","key":"secret-key"}`)
	node.post("/v1/take", `{}`)
	node.do("GET", "/secret-path", "")
	for _, tc := range []struct {
		route, status string
		want          float64
	}{{"take", "200", 2}, {"take", "400", 1}, {"none", "404", 1}} {
		if got := promtest.ToFloat64(node.service.metrics.requests.WithLabelValues(tc.route, tc.status)); got != tc.want {
			t.Errorf("%s %s: %v, want %v", tc.route, tc.status, got, tc.want)
		}
	}
	families, err := node.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if len(families) != 6 {
		t.Errorf("%d metrics are registered, want 6", len(families))
	}
	for _, f := range families {
		if strings.Contains(f.String(), "secret") {
			t.Errorf("a label contains text from a request: %s", f)
		}
	}
}

func TestCallersCanShortenTheTimeout(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.RequestTimeout = time.Hour })
	node.set(func() { node.stuck = true })
	const body = `{"policy":"api","key":"k"}`
	wantProblem(t, node.post("/v1/take", body, "X-Rlstore-Timeout: 50ms"), api.Overloaded, "deadline")
	for _, wrong := range []string{"", "50", "-1s", "0s", "soon"} {
		wantProblem(t, node.post("/v1/take", body, "X-Rlstore-Timeout: "+wrong), api.InvalidRequest, "X-Rlstore-Timeout")
	}
	wantProblem(t, node.post("/v1/take", body, "X-Rlstore-Timeout: 50ms", "X-Rlstore-Timeout: 1h"), api.InvalidRequest, "X-Rlstore-Timeout")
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
