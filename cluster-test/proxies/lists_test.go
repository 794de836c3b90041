//go:build check

package proxies

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func testARouteAddsToTheSitesPolicies(t *testing.T, c *cluster) {
	c.putPolicy(t, "web")
	for name, doc := range map[string]int{"site": 0, "search": 1} {
		_, err := c.admin.PutPolicyYAML(t.Context(), name, []byte(strings.Split(pageFile(t, "routes-of-web.yaml"), "---")[doc]))
		testutil.Must(t, err)
	}
	nginx := programs[0]
	nginx.edits = []string{
		"set $rlstore_policies web;", "set $rlstore_policies site,web;",
		"    location / {", pageFile(t, "search.conf") + "    location / {",
	}
	p := startProxy(t, c, nginx)
	search := request{path: "/search"}

	u := newUser(p).withKey("ann")
	testutil.Equal(t, "searches", u.statuses(search, 4), "[200 200 200 429]")
	testutil.Contains(t, "the limits of a search", u.send(search).Get("RateLimit"), `"default";r=`, `"search/default";r=0`)
	testutil.Contains(t, "the limits of a page", u.send(request{}).Get("RateLimit"), `"web/default";r=96`)
	testutil.Equal(t, "a search without a key", newUser(p).send(search).status, 403)

	banned := newUser(p).withKey("bob")
	_, err := c.admin.PutOverride(t.Context(), "site", api.Override{Network: banned.ip.String() + "/32", Action: api.ActionBan})
	testutil.Must(t, err)
	for _, r := range []request{{}, search} {
		testutil.Equal(t, "the banned address at "+r.path, banned.send(r).status, 429)
	}
}
