package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheAuthorIsTheToken(t *testing.T) {
	node := newAuthNode(t)
	node.put("/v1/policies/p", `{"limits":[{"rate":1,"per":"1s"}]}`,
		"X-Rlstore-Author: somebody else", node.createToken("ann", api.RoleWrite))
	wantFields(t, node.get("/v1/policies/p/revisions", rootAuth), 200, `{"revisions":[{"author":"ann"}]}`)
}

func TestPostTakesThePolicyNameFromTheBody(t *testing.T) {
	node := newTestNode(t)
	r := node.do("POST", "/v1/policies", yamlPolicy, yamlType, "If-None-Match: *")
	wantRevision(t, r, 201, 5)
	wantHeader(t, r, "Location", "/v1/policies/ns/y")
	wantResponse(t, node.get("/v1/policies/ns/y"), 200, r.body)
	r = node.post("/v1/policies", `{"name":"ns/y","limits":[{"name":"burst","rate":6,"per":"1s"}]}`, `If-Match: "5"`)
	wantRevision(t, r, 200, 6)
	wantHeader(t, r, "Location", "") // the policy is not new
	wantProblem(t, node.do("POST", "/v1/policies", yamlPolicy, yamlType, `If-Match: "5"`), api.RevisionConflict, "")
	wantProblem(t, node.post("/v1/policies", `{"limits":[{"rate":6,"per":"1s"}]}`), api.InvalidPolicy, "name")
	wantProblem(t, node.post("/v1/policies", `{"name":"a/overrides","limits":[{"rate":6,"per":"1s"}]}`),
		api.InvalidPolicy, "name")
	wantProblem(t, node.do("POST", "/v1/policies", yamlPolicy), api.UnsupportedMediaType, "")
	node.loseLeadership()
	wantProblem(t, node.do("POST", "/v1/policies", yamlPolicy, yamlType, neverForward), api.NotLeader, "")
}

// Metrics and rankings use that name for all limits that come with requests.
func TestAPolicyCannotBeNamedInline(t *testing.T) {
	node := newTestNode(t)
	const limits = `{"limits":[{"rate":6,"per":"1s"}]}`
	wantProblem(t, node.put("/v1/policies/inline", limits), api.InvalidPolicy, "reserved")
	wantResponse(t, node.put("/v1/policies/team/inline", limits), 201)
}

func TestEditsHonorForwardNever(t *testing.T) {
	node := newTestNode(t)
	node.loseLeadership()

	for _, method := range []string{"PUT", "DELETE"} {
		r := node.do(method, "/v1/policies/new", newPolicy, jsonType, neverForward)
		wantLeader(t, wantProblem(t, r, api.NotLeader, ""), 0)
		wantProblem(t, node.do(method, "/v1/policies/new", newPolicy, jsonType, "X-Rlstore-Forward: always"),
			api.InvalidRequest, `"always"`)
	}
	wantProblem(t, node.put(enforcementPath, `{"enforcement":"off"}`, neverForward), api.NotLeader, "")
	wantProblem(t, node.get("/v1/policies/new"), api.UnknownPolicy, "")
	wantResponse(t, node.put("/v1/policies/new", newPolicy), 201)
	node.set(func() { node.leader.Local = true })
	wantResponse(t, node.do("DELETE", "/v1/policies/new", "", neverForward), 204)
}

func TestPoliciesCanBeSentAsYAML(t *testing.T) {
	node := newTestNode(t)
	for _, media := range []string{"application/yaml", "text/yaml", "application/x-yaml", "text/yaml; charset=utf-8"} {
		r := node.do("PUT", "/v1/policies/api", "limits: [{rate: 5, per: 1s}]", "Content-Type: "+media)
		wantFields(t, r, 200, `{"limits":[{"rate":5}]}`)
	}
}

func TestInvalidPoliciesAreRejected(t *testing.T) {
	node := newTestNode(t)
	put := func(name, document string) response { return node.do("PUT", "/v1/policies/"+name, document, yamlType) }
	const twoMistakes = "name: bad\nlimits:\n  - {name: a, rate: 0, per: 1s}\nmood: x\n"
	p := wantProblem(t, put("bad", twoMistakes), api.InvalidPolicy, "")
	if len(p.Errors) != 2 || p.Errors[0].Line == 0 {
		t.Errorf("the errors are not all listed: %+v", p.Errors)
	}
	wantProblem(t, put("other", yamlPolicy), api.InvalidPolicy, "name")
	wantProblem(t, put("UPPER", yamlPolicy), api.InvalidRequest, "UPPER")
	wantProblem(t, put("api/revisions", yamlPolicy), api.InvalidRequest, "reserved")
	wantProblem(t, put("big", strings.Repeat("# x\n", 2<<20)), api.PayloadTooLarge, "")
}

func TestInvalidOverridesAndRevertsChangeNothing(t *testing.T) {
	node := newTestNode(t)
	const limits = `"limits":[{"rate":1,"per":"1s"}]`
	for _, tc := range []struct {
		method, target, body string
		code                 api.Code
		detail               string
	}{
		{"PUT", "none/overrides", `{"key":"k",` + limits + `}`, api.UnknownPolicy, "none"},
		{"PUT", "A/overrides", `{"key":"k",` + limits + `}`, api.InvalidRequest, "A"},
		{"PUT", "api/overrides", ``, api.InvalidPolicy, "empty"},
		{"PUT", "api/overrides", `[]`, api.InvalidPolicy, "mapping"},
		{"PUT", "api/overrides", `{` + limits + `}`, api.InvalidPolicy, "key"},
		{"PUT", "api/overrides", `{"key":"",` + limits + `}`, api.InvalidPolicy, "must not be empty"},
		{"PUT", "api/overrides", `{"key":7,` + limits + `}`, api.InvalidPolicy, "text"},
		{"PUT", "api/overrides", `{"key":"a\u0001",` + limits + `}`, api.InvalidPolicy, ""},
		{"PUT", "api/overrides", `{"key":"` + strings.Repeat("k", 513) + `",` + limits + `}`, api.InvalidPolicy, "513"},
		{"PUT", "api/overrides", `{"key":"k","key":"l",` + limits + `}`, api.InvalidPolicy, "duplicate"},
		{"PUT", "api/overrides", `{"key":"a*b",` + limits + `}`, api.InvalidPolicy, "* is only allowed at the end"},
		{"PUT", "api/overrides", `{"key":"k"}`, api.InvalidPolicy, "limits"},
		{"PUT", "api/overrides", `{"key":"k","limits":[]}`, api.InvalidPolicy, "empty"},
		{"PUT", "api/overrides", `{"key":"k","limits":[{"rate":-1,"per":"1s"}]}`, api.InvalidPolicy, "limits[0].rate"},
		{"PUT", "api/overrides", `{"key":"k","ttl":"10ms",` + limits + `}`, api.InvalidPolicy, "ttl"},
		{"PUT", "api/overrides", `{"key":"k","ttl":10,` + limits + `}`, api.InvalidPolicy, "unit"},
		{"PUT", "api/overrides", `{"key":"k","reason":"` + strings.Repeat("r", 257) + `",` + limits + `}`,
			api.InvalidPolicy, "257"},
		{"PUT", "api/overrides", `{"key":"k","expires_in_ms":7,` + limits + `}`, api.InvalidPolicy, "ttl"},
		{"PUT", "api/overrides", `{"key":"k","mode":"strict",` + limits + `}`, api.InvalidPolicy, "mode"},
		{"DELETE", "api/overrides", ``, api.InvalidRequest, "key"},
		{"DELETE", "api/overrides?key=a&key=b", ``, api.InvalidRequest, "2 times"},
		{"DELETE", "api/overrides?key=%01", ``, api.InvalidRequest, "control"},
		{"DELETE", "none/overrides?key=a", ``, api.UnknownPolicy, ""},
		{"GET", "api/overrides?limit=0", ``, api.InvalidRequest, "limit"},
		{"GET", "api/overrides?limit=1001", ``, api.InvalidRequest, "limit"},
		{"GET", "none/overrides", ``, api.UnknownPolicy, ""},
		{"POST", "api/overrides", `{}`, api.MethodNotAllowed, "PUT"},
		{"GET", "none/revisions", ``, api.UnknownPolicy, ""},
		{"POST", "none/revert", `{"revision":1}`, api.UnknownPolicy, ""},
		{"POST", "api/revert", `{"revision":7}`, api.NotFound, "7"},
		{"POST", "api/revert", `{"revision":0}`, api.InvalidRequest, "revision"},
		{"POST", "api/revert", `{"revision":-1}`, api.InvalidRequest, "revision"},
		{"POST", "api/revert", `{"revision":"1"}`, api.InvalidRequest, "whole number"},
		{"POST", "api/revert", `{}`, api.InvalidRequest, "required"},
		{"POST", "api/revert", `{"revision":1,"x":1}`, api.InvalidRequest, "x"},
		{"POST", "api/revert?reason=" + strings.Repeat("r", 257), `{"revision":1}`, api.InvalidRequest, "reason"},
	} {
		r := node.do(tc.method, "/v1/policies/"+tc.target, tc.body, jsonType)
		p := wantProblem(t, r, tc.code, "")
		what := fmt.Sprintf("%s %.80s %.80s", tc.method, tc.target, tc.body)
		testutil.Contains(t, what, p.Detail+fmt.Sprint(p.Errors), tc.detail)
	}
	wantProblem(t, node.put("/v1/policies/api/overrides", `{"key":"k",`+limits+`}`, "If-None-Match: *"),
		api.InvalidRequest, "If-Match")
	wantProblem(t, node.do("PUT", "/v1/policies/api/overrides", `{"key":"k",`+limits+`}`), api.UnsupportedMediaType, "")
	wantProblem(t, node.put("/v1/policies/api/overrides", `{"key":"k",`+limits+`}`,
		"X-Rlstore-Author: "+strings.Repeat("a", 257)), api.InvalidRequest, "Author")
	wantFields(t, node.get("/v1/policies/api/overrides"), 200, `{"revision":2,"overrides":[],"total":0}`)
}
