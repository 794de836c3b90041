package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/access"
	"github.com/rlstore/rlstore/internal/wire"
)

// sufficientRoles maps a route's role to the token roles that satisfy it.
var sufficientRoles = map[api.Role][]api.Role{
	api.RoleNone:       api.Roles,
	api.RoleTakeOrRead: {api.RoleTake, api.RoleRead, api.RoleWrite, api.RoleAdmin},
	api.RoleMetrics:    {api.RoleMetrics, api.RoleRead, api.RoleWrite, api.RoleAdmin},
	api.RoleTake:       {api.RoleTake, api.RoleWrite, api.RoleAdmin},
	api.RoleRead:       {api.RoleRead, api.RoleWrite, api.RoleAdmin},
	api.RoleWrite:      {api.RoleWrite, api.RoleAdmin},
	api.RoleAdmin:      {api.RoleAdmin},
}

// withoutPolicy lists the routes that tenants may use without naming a policy. Other tests check that their
// responses are filtered.
var withoutPolicy = []string{
	"policy-list", "top", "events", "metrics", "cluster", "openapi",
	"reservation-commit", "reservation-cancel", "reservation-renew", "permit-renew", "permit-release",
}

// callRoute sends a valid request about a policy.
func (node *testNode) callRoute(r Route, policy string, headers ...string) response {
	node.t.Helper()
	path := strings.NewReplacer(PolicyName, policy, "{name}", "nobody", "{id}", "1").Replace(r.Path)
	body := fmt.Sprintf(`{"policy":%q,"key":"k"}`, policy)
	switch r.Name {
	case "events":
		path += "?follow=false"
	case "traffic", "denials":
		path += "?policy=" + policy
	case "take-batch":
		body = `{"requests":[` + body + `]}`
	case "policy-post":
		body = fmt.Sprintf(`{"name":%q,"limits":[{"rate":1,"per":"1s"}]}`, policy)
	}
	return node.do(r.Method, path, body, append(headers, jsonType)...)
}

func TestEveryRouteChecksTheToken(t *testing.T) {
	node := newAuthNode(t)
	expired := node.createToken("expired", api.RoleAdmin)
	node.advance(time.Hour)
	node.addPolicies("name: later\nlimits: [{rate: 1, per: 1s}]") // moves the catalog's time
	tokens := map[api.Role]string{}
	for _, role := range api.Roles {
		tokens[role] = node.createToken(string(role), role)
	}
	tenant := node.createToken("tenant", api.RoleAdmin, "team", "team2")

	const accepted = 0 // any status but 401 and 403
	for _, r := range Routes {
		want := func(who string, got response, code int) {
			t.Helper()
			refused := got.StatusCode == http.StatusUnauthorized || got.StatusCode == http.StatusForbidden
			if code == accepted && refused {
				t.Errorf("%s with %s: got %s %s, want it accepted", r.Name, who, got.Status, got.body)
			} else if code != accepted && got.StatusCode != code {
				t.Errorf("%s with %s: got %s %s, want %d", r.Name, who, got.Status, got.body, code)
			}
		}
		if sufficientRoles[r.Role] == nil {
			t.Errorf("%s has no role", r.Name)
		}
		missing := http.StatusUnauthorized
		if r.Role == api.RoleNone {
			missing = accepted
		}
		want("no token", node.callRoute(r, "api"), missing)
		want("an unknown token", node.callRoute(r, "api", "Authorization: Bearer "+access.NewSecret()), missing)
		want("a password", node.callRoute(r, "api", "Authorization: Basic cm9vdDpyb290"), missing)
		want("two tokens", node.callRoute(r, "api", rootAuth, rootAuth), missing)
		want("an expired token", node.callRoute(r, "api", expired), missing)
		want("the root token", node.callRoute(r, "api", rootAuth), accepted)
		for _, role := range api.Roles {
			code := accepted
			if !slices.Contains(sufficientRoles[r.Role], role) {
				code = http.StatusForbidden
			}
			got := node.callRoute(r, "api", tokens[role])
			want("the role "+string(role), got, code)
			if code != accepted && !strings.Contains(got.body, "needs the "+string(r.Role)+" role") {
				t.Errorf("%s: the error does not name the role: %s", r.Name, got.body)
			}
		}

		if r.Role == api.RoleNone {
			continue
		}
		inside := node.callRoute(r, "team/api", tenant)
		if r.Scope == access.ClusterWide {
			want("namespaces", inside, http.StatusForbidden)
			continue
		}
		want("namespaces", inside, accepted)
		if slices.Contains(withoutPolicy, r.Name) {
			continue
		}
		exists, missingPolicy := node.callRoute(r, "other/api", tenant), node.callRoute(r, "other/nil", tenant)
		if !strings.Contains(exists.body, `"status":403`) ||
			stripRequestFields(exists.body) != stripRequestFields(missingPolicy.body) || exists.StatusCode != missingPolicy.StatusCode {
			t.Errorf("%s outside of the namespaces: %s %s; if there is no such policy: %s %s",
				r.Name, exists.Status, exists.body, missingPolicy.Status, missingPolicy.body)
		}
		if got := node.callRoute(r, "api", tenant); !strings.Contains(got.body, `"status":403`) {
			t.Errorf("%s for a policy without a namespace: got %s, want 403", r.Name, got.body)
		}
	}
}

var perRequest = regexp.MustCompile(`"(instance|request_id)":"[^"]*"`)

// stripRequestFields removes the fields of a problem that differ between requests.
func stripRequestFields(body string) string { return perRequest.ReplaceAllString(body, "") }

// resetBatch is a binary batch with one reset.
var resetBatch = func() string {
	b := &wire.Batch{}
	b.Add(wire.Op{Kind: wire.Reset, Policy: b.Ref("api"), Key: "k"})
	return string(wire.AppendBatch(nil, b))
}()

// writeRequests are requests that change the catalog, members, leaders or buckets, except takes.
var writeRequests = []struct{ method, path, body string }{
	{"POST", "/v1/tokens", `{"name":"mine","role":"admin"}`},
	{"PUT", "/v1/policies/api", `{"limits":[{"rate":1,"per":"1s"}]}`},
	{"PUT", "/v1/policies/api/overrides", `{"key":"k","limits":[{"rate":1,"per":"1s"}]}`},
	{"PUT", "/v1/cluster/enforcement", `{"enforcement":"off"}`},
	{"POST", "/v1/cluster/members", `{"id":"n4"}`},
	{"POST", "/v1/cluster/shards/1/transfer", `{}`},
	{"POST", "/v1/node/drain", `{}`},
	{"POST", "/v1/reset", `{"policy":"api","key":"k"}`},
	{"POST", "/v1/take/batch", resetBatch},
}

func TestARestartedNodeChangesNothingForARevokedToken(t *testing.T) {
	node := newTestNode(t)
	boss := node.createToken("boss", api.RoleAdmin)
	node.setAuth(true)
	old := node.Catalog()
	node.do("DELETE", "/v1/tokens/boss", "", boss)
	node.set(func() { node.staleView = old })
	for _, c := range writeRequests {
		got := node.do(c.method, c.path, c.body, boss, "Content-Type: "+mediaOf(c.body))
		if got.StatusCode != 401 && got.StatusCode != 503 {
			t.Errorf("%s %s: got %s %s, want 401 or 503", c.method, c.path, got.Status, got.body)
		}
	}
	wantProblem(t, node.do("GET", "/v1/snapshot", "", boss), api.NoLeader, "")
}

func mediaOf(body string) string {
	if body == resetBatch {
		return api.MediaBatch
	}
	return api.MediaJSON
}

// slowBody calls arrived before the body is read.
type slowBody struct {
	io.Reader
	arrived func()
}

func (b slowBody) Read(p []byte) (int, error) { b.arrived(); return b.Reader.Read(p) }

func TestAChangeNeedsATokenIfAuthIsEnabledWhileItArrives(t *testing.T) {
	node := newTestNode(t)
	for _, c := range writeRequests {
		node.setAuth(false)
		r := httptest.NewRequest(c.method, c.path, slowBody{strings.NewReader(c.body), func() { node.setAuth(true) }})
		r.Header.Set("Content-Type", mediaOf(c.body))
		rec := httptest.NewRecorder()
		node.service.ServeHTTP(rec, r)
		if rec.Code != http.StatusUnauthorized {
			t.Errorf("%s %s: got %d %s, want 401", c.method, c.path, rec.Code, rec.Body)
		}
	}
}

func TestTheAuthorIsTheToken(t *testing.T) {
	node := newAuthNode(t)
	node.do("PUT", "/v1/policies/p", `{"limits":[{"rate":1,"per":"1s"}]}`,
		jsonType, "X-Rlstore-Author: somebody else", node.createToken("ann", api.RoleWrite))
	wantResponse(t, node.do("GET", "/v1/policies/p/revisions", "", rootAuth), 200, `"author":"ann"`)
}

func TestOtherWebsitesCannotChangeAnything(t *testing.T) {
	node := newTestNode(t)
	for _, r := range Routes {
		if r.Method == http.MethodGet {
			continue
		}
		for _, header := range []string{
			"Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site", "Origin: https://evil.example", "Origin: null",
		} {
			wantProblem(t, node.callRoute(r, "api", header), api.Forbidden, "web page on another site")
		}
	}
	wantResponse(t, node.post("/v1/take", `{"policy":"api","key":"k"}`, "Sec-Fetch-Site: same-origin", "Origin: http://"+node.addr), 200)
}

func TestRejectionsAreCountedWhileAuthIsOff(t *testing.T) {
	node := newTestNode(t)
	node.addPolicies(teamPolicies)
	taker := node.createToken("taker", api.RoleTake)
	tenant := node.createToken("tenant", api.RoleTake, "team")
	admin := node.createToken("boss", api.RoleAdmin)
	for _, h := range []string{"X-A: b", taker, tenant, admin, "Authorization: Bearer rls_wrong"} {
		for range 2 {
			wantResponse(t, node.post("/v1/take", `{"policy":"other/api","key":"k"}`, h), 200)
		}
	}
	node.do("GET", "/v1/policies", "", taker)
	got := node.do("GET", "/v1/auth", "", admin).body
	for _, want := range []string{
		`"enabled":false`,
		`{"address":"127.0.0.1","needs":"take","reason":"no token","requests":2,`,
		`{"address":"127.0.0.1","needs":"take","reason":"unknown token","requests":2,`,
		`{"token":"tenant","address":"127.0.0.1","needs":"take","reason":"outside its namespaces","requests":2,`,
		`{"token":"taker","address":"127.0.0.1","needs":"read","reason":"role take","requests":1,`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s does not contain %s", got, want)
		}
	}
	if strings.Count(got, `"needs"`) != 4 {
		t.Errorf("got %s, want exactly 4 callers", got)
	}
}
