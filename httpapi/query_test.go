package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
)

func TestParameterWithoutValueIsTrue(t *testing.T) {
	for query, want := range map[string]bool{"": false, "?past": true, "?past=": true, "?past=true": true, "?past=false": false} {
		q := parseQuery(&request{Request: httptest.NewRequest("GET", "/v1/events"+query, nil)})
		if got := q.flag("past", false); q.err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", query, got, q.err, want)
		}
	}
}

func TestUnknownQueryParametersAreRejected(t *testing.T) {
	node := newTestNode(t, func(c *Config) { c.Events = NewFeed() })
	for _, r := range Routes {
		path := strings.NewReplacer(PolicyName, "api", "{id}", "1").Replace(r.Path)
		detail := "this route has none"
		if known := Queries[r.Name]; known != nil {
			detail = "use " + describe.Or(known)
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
