package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
)

const yamlPolicy = "name: ns/y\nlimits:\n  - {name: burst, rate: 5, per: 1s}\n"

const newPolicy = `{"name":"new","limits":[{"name":"burst","rate":5,"per":"1s"}]}`

// wantRevision checks the status and the ETag of a response.
func wantRevision(t *testing.T, r response, status, revision int) {
	t.Helper()
	wantResponse(t, r, status)
	wantHeader(t, r, "ETag", fmt.Sprintf(`"%d"`, revision))
}

func TestETagFollowsAPolicysRevision(t *testing.T) {
	node := newTestNode(t)
	put := func(rate string, headers ...string) response {
		return node.put("/v1/policies/new", strings.Replace(newPolicy, "5", rate, 1), headers...)
	}
	wantProblem(t, node.get("/v1/policies/new"), api.UnknownPolicy, "new")
	wantProblem(t, put("5", "If-Match: *"), api.RevisionConflict, "")
	wantProblem(t, put("5", `If-Match: "1"`), api.RevisionConflict, "")
	r := put("5", "If-None-Match: *")
	wantRevision(t, r, 201, 5)
	wantJSON(t, r.body,
		`{"name":"new","limits":[{"name":"burst","algorithm":"token_bucket","rate":5,"per":"1s","burst":5}],
		"mode":"strict","on_unavailable":"closed","enforcement":"enforce","revision":5}`)
	wantProblem(t, put("5", "If-None-Match: *"), api.RevisionConflict, "")
	wantRevision(t, put("5"), 200, 5) // unchanged
	wantProblem(t, put("6", `If-Match: "4"`), api.RevisionConflict, "")
	wantRevision(t, put("6", `If-Match: "5"`), 200, 6)
	r = node.get("/v1/policies/new")
	wantRevision(t, r, 200, 6)
	wantFields(t, r, 200, `{"revision":6}`)
	wantRevision(t, node.get("/v1/policies/new", `If-None-Match: "6"`), 304, 6)
	wantRevision(t, node.do("HEAD", "/v1/policies/new", ""), 200, 6)
	r = node.get("/v1/policies")
	wantRevision(t, r, 200, 6)
	wantFields(t, r, 200, `{"policies":[{"name":"api"},{"name":"new"},{"name":"slow"},{"name":"two"}],"revision":6}`)
	wantRevision(t, node.get("/v1/policies", `If-None-Match: "6"`), 304, 6)
	wantProblem(t, node.do("DELETE", "/v1/policies/new", "", `If-Match: "5"`), api.RevisionConflict, "")
	wantResponse(t, node.do("DELETE", "/v1/policies/new", "", `If-Match: "6"`), 204)
	wantProblem(t, node.do("DELETE", "/v1/policies/new", ""), api.UnknownPolicy, "new")
}

// Both lists have the same revision.
func TestATenantsPolicyListIgnoresTheFullListsETag(t *testing.T) {
	node := newAuthNode(t)
	tenant := node.createToken("tenant", api.RoleRead, "team")
	tag := "If-None-Match: " + node.get("/v1/policies", rootAuth).Header.Get("ETag")
	wantResponse(t, node.get("/v1/policies", rootAuth, tag), http.StatusNotModified)
	wantResponse(t, node.get("/v1/policies", tenant, tag), 200)
}

func TestPoliciesAreSearchedAndListedInPages(t *testing.T) {
	node := newAuthNode(t)
	for _, name := range []string{"shop/plan-c", "shop/plan-a", "shop/other", "bank/plan", "shop/plan-b"} {
		wantResponse(t, node.put("/v1/policies/"+name, `{"limits":[{"rate":1,"per":"1s"}]}`, rootAuth), 201)
	}
	tenant := node.createToken("tenant", api.RoleRead, "shop")
	const list = "/v1/policies?contains=plan&limit=2"
	wantFields(t, node.get(list, rootAuth), 200, `{"total":4,"after":"shop/plan-a"}`)
	wantFields(t, node.get(list, tenant), 200,
		`{"total":3,"policies":[{"name":"shop/plan-a"},{"name":"shop/plan-b"}],"after":"shop/plan-b"}`)
	last := node.get(list+"&after=shop/plan-a", tenant)
	wantFields(t, last, 200, `{"total":3,"policies":[{"name":"shop/plan-b"},{"name":"shop/plan-c"}]}`)
	wantWithout(t, last, `"after"`)
	wantProblem(t, node.get("/v1/policies?limit=0", tenant), api.InvalidRequest, "limit")
}

func TestOverridesAreListedInPages(t *testing.T) {
	node := newTestNode(t)
	for _, key := range []string{"c", "a", "b"} {
		node.put("/v1/policies/api/overrides", `{"key":"`+key+`","limits":[{"rate":1,"per":"1s"}]}`)
	}
	const list = "/v1/policies/api/overrides?limit=2"
	wantFields(t, node.get(list), 200, `{"total":3,"overrides":[{"key":"a"},{"key":"b"}],"after":"b"}`)
	last := node.get(list + "&after=b")
	wantFields(t, last, 200, `{"total":3,"overrides":[{"key":"c"}]}`)
	wantWithout(t, last, `"after"`)
}
