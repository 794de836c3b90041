package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gorilla/mux"

	"github.com/rlstore/rlstore/api"
)

func TestUnknownRoutesAndMethodsGetProblems(t *testing.T) {
	node := newTestNode(t)
	for _, path := range []string{
		"/",
		"/v1",
		"/v1/takes",
		"/v1//take",
		"//v1/take",
		"/v1/take/",
		"/v1/reservation",
		"/v1/policies/",
		"/v1/policies/a/b/c",
	} {
		wantProblem(t, node.post(path, `{}`), api.NotFound, "")
	}
	for _, tc := range []struct{ method, path, allow string }{
		{"GET", "/v1/take", "POST"},
		{"PUT", "/v1/take/batch", "POST"},
		{"POST", "/livez", "GET, HEAD"},
		{"PUT", "/v1/policies", "GET, HEAD, POST"},
		{"POST", "/v1/policies/api", "GET, HEAD, PUT, DELETE"},
		{"POST", "/v1/policies/ns/api", "GET, HEAD, PUT, DELETE"},
		{"OPTIONS", "/v1/cluster", "GET, HEAD"},
	} {
		r := node.do(tc.method, tc.path, "")
		wantProblem(t, r, api.MethodNotAllowed, tc.allow)
		if got := r.Header.Get("Allow"); got != tc.allow {
			t.Errorf("%s %s: Allow: %q, want %q", tc.method, tc.path, got, tc.allow)
		}
	}
}

// The router must find the same routes as the shortcut for exact paths.
func TestExactRoutesMatchTheRouter(t *testing.T) {
	s := newTestNode(t).service
	for _, r := range Routes {
		var match mux.RouteMatch
		req := httptest.NewRequest(r.Method, r.Path, nil)
		_, exact := s.exact[exactRoute{r.Method, r.Path}]
		if exact == strings.Contains(r.Path, "{") {
			t.Errorf("%s %s: exact is %v, want true only for paths without variables", r.Method, r.Path, exact)
		}
		if exact && (!s.router.Match(req, &match) || match.Route.GetName() != r.Name) {
			t.Errorf("%s %s: the router does not send it to %s", r.Method, r.Path, r.Name)
		}
	}
}

func TestEveryResponseCarriesARequestID(t *testing.T) {
	node := newTestNode(t)
	seen := map[string]bool{}
	for _, given := range []string{"", "has space", strings.Repeat("x", 65), "schön"} {
		var headers []string
		if given != "" {
			headers = append(headers, "X-Request-Id: "+given)
		}
		for _, path := range []string{"/livez", "/nowhere", "/v1/policies/api"} {
			id := node.do("GET", path, "", headers...).Header.Get("X-Request-Id")
			if len(id) != 32 || seen[id] || id == given {
				t.Errorf("%s: the request id is %q, want a new one of 32 characters", path, id)
			}
			seen[id] = true
		}
	}
	if id := node.do("GET", "/livez", "", "X-Request-Id: abc/1.2_3").Header.Get("X-Request-Id"); id != "abc/1.2_3" {
		t.Errorf("a caller's id comes back as %q, want it unchanged", id)
	}
}
