package access

import (
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
)

func TestARouteAdmitsOnlyRolesThatIncludeItsOwn(t *testing.T) {
	for needed, admitted := range map[api.Role][]api.Role{
		api.RoleTake:       {api.RoleTake, api.RoleWrite, api.RoleAdmin},
		api.RoleMetrics:    {api.RoleMetrics, api.RoleRead, api.RoleWrite, api.RoleAdmin},
		api.RoleRead:       {api.RoleRead, api.RoleWrite, api.RoleAdmin},
		api.RoleTakeOrRead: {api.RoleTake, api.RoleRead, api.RoleWrite, api.RoleAdmin},
		api.RoleWrite:      {api.RoleWrite, api.RoleAdmin},
		api.RoleAdmin:      {api.RoleAdmin},
	} {
		for _, role := range api.Roles {
			got := CheckRole(&api.Token{Role: role}, needed, ClusterWide) == nil
			if want := slices.Contains(admitted, role); got != want {
				t.Errorf("role %q on a route for %q: admitted = %t, want %t", role, needed, got, want)
			}
		}
	}
}

func TestNamespacesKeepEvenAnAdminOffClusterWideRoutes(t *testing.T) {
	token := &api.Token{Role: api.RoleAdmin, Namespaces: []string{"shop"}}
	if p := CheckRole(token, api.RoleRead, ClusterWide); p == nil || p.Code != api.Forbidden {
		t.Errorf("a cluster-wide route: got %v, want forbidden", p)
	}
	if p := CheckRole(token, api.RoleRead, Namespaced); p != nil {
		t.Errorf("a namespaced route: got %v, want no problem", p)
	}
}

func TestNamespacesLimitATokenToTheirPolicies(t *testing.T) {
	token := &api.Token{Namespaces: []string{"blog", "shop"}}
	for policy, want := range map[string]bool{
		"shop/api": true, "blog/api": true, api.Anonymous("shop/api"): true,
		"shop": false, "shopping/api": false, "bank/shop": false, "": false,
	} {
		if got := CheckPolicy(token, policy) == nil; got != want {
			t.Errorf("%q: allowed = %t, want %t", policy, got, want)
		}
		if !Sees(&api.Token{}, policy) {
			t.Errorf("a token without namespaces can't see %q", policy)
		}
	}
}
