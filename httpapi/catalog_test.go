package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/limiter"
	"github.com/rlstore/rlstore/internal/testutil"
)

const yamlPolicy = "name: ns/y\nlimits:\n  - {name: burst, rate: 5, per: 1s}\n"

const newPolicy = `{"name":"new","limits":[{"name":"burst","rate":5,"per":"1s"}]}`

// wantRevision checks the status and the ETag of a response.
func wantRevision(t *testing.T, r response, status, revision int) {
	t.Helper()
	if tag := r.Header.Get("ETag"); r.StatusCode != status || tag != fmt.Sprintf(`"%d"`, revision) {
		t.Errorf("got %s with ETag %s, want status %d and revision %d", r.Status, tag, status, revision)
	}
}

func TestETagFollowsAPolicysRevision(t *testing.T) {
	node := newTestNode(t)
	put := func(rate string, headers ...string) response {
		return node.do("PUT", "/v1/policies/new", strings.Replace(newPolicy, "5", rate, 1), append(headers, jsonType)...)
	}
	wantProblem(t, node.do("GET", "/v1/policies/new", ""), api.UnknownPolicy, "new")
	wantProblem(t, put("5", "If-Match: *"), api.RevisionConflict, "")
	wantProblem(t, put("5", `If-Match: "1"`), api.RevisionConflict, "")
	r := put("5", "If-None-Match: *")
	wantRevision(t, r, 201, 5)
	wantJSON(t, r.body, `{"name":"new","limits":[{"name":"burst","algorithm":"token_bucket","rate":5,"per":"1s","burst":5}],
		"mode":"strict","on_unavailable":"closed","enforcement":"enforce","revision":5}`)
	wantProblem(t, put("5", "If-None-Match: *"), api.RevisionConflict, "")
	wantRevision(t, put("5"), 200, 5) // unchanged
	wantProblem(t, put("6", `If-Match: "4"`), api.RevisionConflict, "")
	wantRevision(t, put("6", `If-Match: "5"`), 200, 6)
	r = node.do("GET", "/v1/policies/new", "")
	wantRevision(t, r, 200, 6)
	wantResponse(t, r, 200, `"revision":6`)
	if r := node.do("GET", "/v1/policies/new", "", `If-None-Match: "6"`); r.StatusCode != 304 || r.body != "" {
		t.Errorf("conditional GET: got %s %q, want an empty 304", r.Status, r.body)
	}
	if r := node.do("HEAD", "/v1/policies/new", ""); r.StatusCode != 200 || r.Header.Get("ETag") != `"6"` || r.body != "" {
		t.Errorf("HEAD: got %s %v, want revision 6 and no body", r.Status, r.Header)
	}
	r = node.do("GET", "/v1/policies", "")
	if !strings.HasPrefix(r.body, `{"policies":[{"name":"api",`) || !strings.HasSuffix(r.body, "\"revision\":6}\n") {
		t.Errorf("list: got %s, want the policies at revision 6", r.body)
	}
	wantRevision(t, node.do("GET", "/v1/policies", ""), 200, 6)
	if r := node.do("GET", "/v1/policies", "", `If-None-Match: "6"`); r.StatusCode != 304 || r.body != "" {
		t.Errorf("conditional list: got %s %q, want an empty 304", r.Status, r.body)
	}
	wantProblem(t, node.do("DELETE", "/v1/policies/new", "", `If-Match: "5"`), api.RevisionConflict, "")
	if r := node.do("DELETE", "/v1/policies/new", "", `If-Match: "6"`); r.StatusCode != 204 || r.body != "" {
		t.Errorf("DELETE: got %s %q, want an empty 204", r.Status, r.body)
	}
	wantProblem(t, node.do("DELETE", "/v1/policies/new", ""), api.UnknownPolicy, "new")
}

func TestPostTakesThePolicyNameFromTheBody(t *testing.T) {
	node := newTestNode(t)
	r := node.do("POST", "/v1/policies", yamlPolicy, yamlType, "If-None-Match: *")
	wantRevision(t, r, 201, 5)
	testutil.Equal(t, "location", r.Header.Get("Location"), "/v1/policies/ns/y")
	if got := node.do("GET", r.Header.Get("Location"), ""); got.StatusCode != 200 || got.body != r.body {
		t.Errorf("at its location: got %s %s, want %s", got.Status, got.body, r.body)
	}
	r = node.post("/v1/policies", `{"name":"ns/y","limits":[{"name":"burst","rate":6,"per":"1s"}]}`, `If-Match: "5"`)
	wantRevision(t, r, 200, 6)
	testutil.Equal(t, "location of a replaced policy", r.Header.Get("Location"), "")
	wantProblem(t, node.do("POST", "/v1/policies", yamlPolicy, yamlType, `If-Match: "5"`), api.RevisionConflict, "")
	wantProblem(t, node.post("/v1/policies", `{"limits":[{"rate":6,"per":"1s"}]}`), api.InvalidPolicy, "name")
	wantProblem(t, node.post("/v1/policies", `{"name":"a/overrides","limits":[{"rate":6,"per":"1s"}]}`), api.InvalidPolicy, "name")
	wantProblem(t, node.do("POST", "/v1/policies", yamlPolicy), api.UnsupportedMediaType, "")
	node.set(func() { node.leader.Local = false })
	wantProblem(t, node.do("POST", "/v1/policies", yamlPolicy, yamlType, neverForward), api.NotLeader, "")
}

func TestEditsHonorForwardNever(t *testing.T) {
	node := newTestNode(t)
	node.set(func() { node.leader = limiter.Leader{ID: "n2", HTTP: "http://n2", Known: true} })

	for _, method := range []string{"PUT", "DELETE"} {
		p := wantProblem(t, node.do(method, "/v1/policies/new", newPolicy, jsonType, neverForward), api.NotLeader, "")
		testutil.Equal(t, "leader", p.Leader, "http://n2")
		testutil.Equal(t, "shard", *p.Shard, 0)
		testutil.Equal(t, "slot map", p.SlotMapVersion, 1)
		wantProblem(t, node.do(method, "/v1/policies/new", newPolicy, jsonType, "X-Rlstore-Forward: always"),
			api.InvalidRequest, `"always"`)
	}
	wantProblem(t, node.do("PUT", enforcementPath, `{"enforcement":"off"}`, jsonType, neverForward), api.NotLeader, "")
	wantProblem(t, node.do("GET", "/v1/policies/new", ""), api.UnknownPolicy, "")
	wantResponse(t, node.do("PUT", "/v1/policies/new", newPolicy, jsonType), 201)
	node.set(func() { node.leader.Local = true })
	wantResponse(t, node.do("DELETE", "/v1/policies/new", "", neverForward), 204)
}

func TestPoliciesCanBeSentAsYAML(t *testing.T) {
	node := newTestNode(t)

	for i, media := range []string{"application/yaml", "text/yaml", "application/x-yaml", "text/yaml; charset=utf-8"} {
		r := node.do("PUT", "/v1/policies/ns/y", yamlPolicy, "Content-Type: "+media)
		if want := map[bool]int{true: 201, false: 200}[i == 0]; r.StatusCode != want {
			t.Errorf("%s: got %s %s, want %d", media, r.Status, r.body, want)
		}
	}
	wantResponse(t, node.do("GET", "/v1/policies/ns/y", ""), 200)
}

func TestInvalidPoliciesAreRejected(t *testing.T) {
	node := newTestNode(t)
	p := wantProblem(t, node.do("PUT", "/v1/policies/bad", "name: bad\nlimits:\n  - {name: a, rate: 0, per: 1s}\nmood: x\n", yamlType),
		api.InvalidPolicy, "")
	if len(p.Errors) != 2 || p.Errors[0].Line == 0 {
		t.Errorf("the errors are not all listed: %+v", p.Errors)
	}
	wantProblem(t, node.do("PUT", "/v1/policies/other", yamlPolicy, yamlType), api.InvalidPolicy, "name")
	wantProblem(t, node.do("PUT", "/v1/policies/UPPER", yamlPolicy, yamlType), api.InvalidRequest, "UPPER")
	wantProblem(t, node.do("PUT", "/v1/policies/api/revisions", yamlPolicy, yamlType), api.InvalidRequest, "reserved")
	wantProblem(t, node.do("PUT", "/v1/policies/big", strings.Repeat("# x\n", 2<<20), yamlType), api.PayloadTooLarge, "")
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
		{"PUT", "api/overrides", `{"key":"",` + limits + `}`, api.InvalidPolicy, "0 bytes"},
		{"PUT", "api/overrides", `{"key":7,` + limits + `}`, api.InvalidPolicy, "text"},
		{"PUT", "api/overrides", `{"key":"a\u0001",` + limits + `}`, api.InvalidPolicy, ""},
		{"PUT", "api/overrides", `{"key":"` + strings.Repeat("k", 513) + `",` + limits + `}`, api.InvalidPolicy, "513"},
		{"PUT", "api/overrides", `{"key":"k","key":"l",` + limits + `}`, api.InvalidPolicy, "duplicate"},
		{"PUT", "api/overrides", `{"key":"a*b",` + limits + `}`, api.InvalidPolicy, "* is only allowed at the end"},
		{"PUT", "api/overrides", `{"key":"k"}`, api.InvalidPolicy, "limits"},
		{"PUT", "api/overrides", `{"key":"k","limits":[]}`, api.InvalidPolicy, "empty"},
		{"PUT", "api/overrides", `{"key":"k","limits":[{"rate":0,"per":"1s"}]}`, api.InvalidPolicy, "limits[0].rate"},
		{"PUT", "api/overrides", `{"key":"k","ttl":"10ms",` + limits + `}`, api.InvalidPolicy, "ttl"},
		{"PUT", "api/overrides", `{"key":"k","ttl":10,` + limits + `}`, api.InvalidPolicy, "unit"},
		{"PUT", "api/overrides", `{"key":"k","reason":"` + strings.Repeat("r", 257) + `",` + limits + `}`, api.InvalidPolicy, "257"},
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
		if p := wantProblem(t, r, tc.code, ""); tc.detail != "" && !strings.Contains(p.Detail+fmt.Sprint(p.Errors), tc.detail) {
			t.Errorf("%s %.80s %.80s: %s does not say %q", tc.method, tc.target, tc.body, r.body, tc.detail)
		}
	}
	wantProblem(t, node.do("PUT", "/v1/policies/api/overrides", `{"key":"k",`+limits+`}`, jsonType, "If-None-Match: *"),
		api.InvalidRequest, "If-Match")
	wantProblem(t, node.do("PUT", "/v1/policies/api/overrides", `{"key":"k",`+limits+`}`), api.UnsupportedMediaType, "")
	wantProblem(t, node.do("PUT", "/v1/policies/api/overrides", `{"key":"k",`+limits+`}`,
		jsonType, "X-Rlstore-Author: "+strings.Repeat("a", 257)), api.InvalidRequest, "Author")
	wantResponse(t, node.do("GET", "/v1/policies/api/overrides", ""), 200, `"revision":2,"overrides":[],"total":0`)
}
