package dashboard_test

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

func TestEveryPageSaysThatTheClusterEnforcesNothing(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.override("shop/api", api.Override{Key: "{acme}", Action: api.ActionBan})
	root, tenant := f.login(rootToken), f.login(f.token(api.RoleRead, "shop"))
	for _, enforcement := range []string{"shadow", "off", "enforce"} {
		f.send("PUT /v1/cluster/enforcement", `{"enforcement": "`+enforcement+`"}`,
			"Content-Type", api.MediaJSON, "Authorization", "Bearer "+rootToken)
		isRelaxed := enforcement != "enforce"
		for _, cookie := range []string{root, tenant} {
			text := func(path string) string {
				_, page := f.send("GET "+path, "", "Cookie", cookie)
				return textOf(page)
			}
			says := func(page, part string, want bool) {
				t.Helper()
				testutil.Equal(t, part+" in "+page, strings.Contains(page, part), want)
			}
			for _, path := range append(pages, "/ui/customer?tag=acme") {
				page := text(path)
				says(page, "Enforcement is "+enforcement+" for the whole cluster", isRelaxed)
				says(page, "rlstore cluster enforcement enforce", isRelaxed && cookie == root)
			}
			policy := text("/ui/policies/shop/api")
			says(policy, "Takes are denied", !isRelaxed)
			says(policy, "These bans apply now", !isRelaxed)
			says(text("/ui/policies"), "shop/api "+enforcement, isRelaxed)
		}
	}
}

func TestEveryPageAboutAPolicySaysThatItIsNotEnforced(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.put("trial", "{limits: [{rate: 3, per: 24h}], enforcement: shadow}")
	f.take("trial", "{acme}k1", 1)
	for _, path := range []string{
		"/ui/", "/ui/policies", "/ui/policies/trial", "/ui/usage?policy=trial", "/ui/key?key={acme}k1",
		"/ui/customer?tag=acme",
	} {
		testutil.Contains(t, path, textOf(f.page(path)), "trial shadow, not enforced")
	}
	wantWithout(t, f.page("/ui/policies/shop/api"), "not enforced")
}
