package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestUnknownRoutesAndMethodsGetProblems(t *testing.T) {
	node := newTestNode(t)
	for _, path := range []string{
		"/", "/v1", "/v1/takes", "/v1//take", "//v1/take", "/v1/take/", "/v1/reservation", "/v1/policies/",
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
		wantHeader(t, r, "Allow", tc.allow)
	}
}
