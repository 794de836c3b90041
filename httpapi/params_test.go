package httpapi

import (
	"net/http/httptest"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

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
	for header, want := range map[string]time.Duration{"": time.Second, "500ms": 450 * time.Millisecond, "10s": time.Second, "1050ms": 950 * time.Millisecond} {
		r := httptest.NewRequest("POST", "/v1/take", nil)
		if header != "" {
			r.Header.Set(api.HeaderTimeout, header)
		}
		if got, err := timeoutOf(r, time.Second); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", header, got, err, want)
		}
	}
}
