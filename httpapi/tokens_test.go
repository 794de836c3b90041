package httpapi

import (
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestOnlyAnAdminEnablesAuthAndItOutlastsAllTokens(t *testing.T) {
	node := newTestNode(t)
	taker, admin := node.createToken("taker", api.RoleTake), node.createToken("boss", api.RoleAdmin)
	wantProblem(t, node.do("PUT", "/v1/auth", `{"enabled":true}`, jsonType), api.Unauthorized, "token create")
	wantProblem(t, node.do("PUT", "/v1/auth", `{"enabled":true}`, jsonType, taker), api.Forbidden, "admin")
	wantResponse(t, node.do("PUT", "/v1/auth", `{"enabled":true}`, jsonType, admin), 200)
	wantProblem(t, node.do("GET", "/v1/policies", ""), api.Unauthorized, "read role")
	for _, name := range []string{"taker", "boss"} {
		node.do("DELETE", "/v1/tokens/"+name, "", admin)
	}
	wantProblem(t, node.do("GET", "/v1/policies", ""), api.Unauthorized, "") // even without any token left
}

func TestAuthStatusReportsARootToken(t *testing.T) {
	node := newAuthNode(t)
	wantResponse(t, node.do("GET", "/v1/auth", "", rootAuth), 200, `"enabled":true,"root_token":true`)
}
