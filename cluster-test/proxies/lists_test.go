//go:build check

package proxies

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// startWithSearchRoute runs nginx with the page's three policies.
func startWithSearchRoute(t *testing.T, c *cluster) *proxy {
	c.putPolicy(t, "web")
	for name, doc := range map[string]int{"site": 0, "search": 1} {
		_, err := c.admin.PutPolicyYAML(t.Context(), name, []byte(strings.Split(pageFile(t, "routes-of-web.yaml"), "---")[doc]))
		testutil.Must(t, err)
	}
	nginx := programs[0]
	nginx.edits = []string{
		"set $rlstore_policies web;", "set $rlstore_policies site,web;",
		siteLocation, pageFile(t, "search.conf") + siteLocation,
	}
	return startProxy(t, c, nginx)
}

func testARouteAddsToTheSitesPolicies(t *testing.T, c *cluster) {
	p := startWithSearchRoute(t, c)
	search := request{Path: "/search"}

	u := newUser(p).WithKey("ann")
	testutil.Equal(t, "searches", u.Statuses(search, 4), "[200 200 200 429]")
	testutil.Contains(t, "the limits of a search", u.Send(search).Get("RateLimit"), `"default";r=`, `"search/default";r=0`)
	testutil.Contains(t, "the limits of a page", u.Send(request{}).Get("RateLimit"), `"web/default";r=96`)
	testutil.Equal(t, "a search without a key", newUser(p).Send(search).Status, 403)

	banned := newUser(p).WithKey("bob")
	_, err := c.admin.PutOverride(t.Context(), "site", api.Override{Network: banned.IP.String() + "/32", Action: api.ActionBan})
	testutil.Must(t, err)
	for _, r := range []request{{}, search} {
		testutil.Equal(t, "the banned address at "+r.Path, banned.Send(r).Status, 429)
	}
}
