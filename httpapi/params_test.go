package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestParameterWithoutValueIsTrue(t *testing.T) {
	for query, want := range map[string]bool{"": false, "?past": true, "?past=": true, "?past=true": true, "?past=false": false} {
		got, err := boolParameter(httptest.NewRequest("GET", "/v1/events"+query, nil), "past", false)
		if err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", query, got, err, want)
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

func TestUnknownQueryParametersAreRejected(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.Events = NewFeed() })
	for _, r := range api.Routes {
		path := strings.NewReplacer(api.PolicyName, "api", "{id}", "1").Replace(r.Path)
		detail := "this route has none"
		if known := api.Queries[r.Name]; known != nil {
			detail = "use " + strings.Join(known, ", ")
		}
		got := node.do(r.Method, path+"?deny_staus=429", "")
		wantProblem(t, got, api.InvalidRequest, detail)
		if !strings.Contains(got.body, "deny_staus") {
			t.Errorf("%s: got %s, want it to name the parameter", path, got.body)
		}
	}
	wantProblem(t, node.do("GET", "/readyz?%zz", ""), api.InvalidRequest, "invalid query")
	wantResponse(t, node.do("GET", "/livez?verbose", ""), http.StatusOK)
}
