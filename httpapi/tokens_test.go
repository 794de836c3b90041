package httpapi

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/security/access"
)

func TestOnlyAnAdminEnablesAuthAndItOutlastsAllTokens(t *testing.T) {
	node := newTestNode(t)
	taker, admin := node.createToken("taker", api.RoleTake), node.createToken("boss", api.RoleAdmin)
	wantProblem(t, node.put("/v1/auth", `{"enabled":true}`), api.Unauthorized, "token create")
	wantProblem(t, node.put("/v1/auth", `{"enabled":true}`, taker), api.Forbidden, "admin")
	wantFields(t, node.put("/v1/auth", `{"enabled":true}`, admin), 200, `{"enabled":true}`)
	wantProblem(t, node.get("/v1/policies"), api.Unauthorized, "read role")
	for _, name := range []string{"taker", "boss"} {
		node.do("DELETE", "/v1/tokens/"+name, "", admin)
	}
	wantProblem(t, node.get("/v1/policies"), api.Unauthorized, "") // even when no tokens are left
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
	node.get("/v1/policies", taker)
	wantFields(t, node.get("/v1/auth", admin), 200, `{"enabled":false,"root_token":true,"rejected":[
		{"token":"taker","address":"127.0.0.1","needs":"read","reason":"role take","requests":1},
		{"token":null,"address":"127.0.0.1","needs":"take","reason":"unknown token","requests":2},
		{"token":"tenant","address":"127.0.0.1","needs":"take","reason":"outside its namespaces","requests":2},
		{"token":null,"address":"127.0.0.1","needs":"take","reason":"no token","requests":2}]}`)
}

func TestIncompleteTokenAndAuthRequestsAreRejected(t *testing.T) {
	node := newTestNode(t)
	admin := node.createToken("boss", api.RoleAdmin)
	wantProblem(t, node.post("/v1/tokens", `{"name":"a"}`, admin), api.InvalidRequest, "role is required")
	wantProblem(t, node.post("/v1/tokens", `{"name":"a","role":"take","ttl":"0s"}`, admin), api.InvalidRequest, "ttl")
	wantProblem(t, node.put("/v1/auth", `{}`, admin), api.InvalidRequest, "enabled is required")
}

func TestOnlyAdminsLearnWhichTokenExpires(t *testing.T) {
	node := newTestNode(t)
	admin, reader := node.createToken("boss", api.RoleAdmin), node.createToken("reader", api.RoleRead)
	hash := access.Hash("rls_cart")
	cart := api.Token{Name: "cart", Role: api.RoleTake, CreatedAt: "2020-01-01T00:00:00Z"}
	put := &catalogfsm.PutToken{Token: catalogfsm.Token{Token: cart, Hash: hash[:]}, TTL: api.Duration(time.Hour)}
	node.mustChange(catalogfsm.Command{PutToken: put})
	node.setAuth(true)
	wantResponse(t, node.get("/v1/cluster", "Authorization: Bearer rls_cart"), 200)
	wantResponse(t, node.get("/v1/auth", admin), 200, `"expiring":[`, `{"name":"cart"`)
	wantWithout(t, node.get("/v1/auth", reader), "cart")
}
