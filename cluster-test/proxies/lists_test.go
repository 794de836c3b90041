//go:build check

package proxies

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func testMadeUpKeysMeetTheLimitOfTheAddress(t *testing.T, c *cluster, p *proxy) {
	site := "site/" + p.id
	doc, _, _ := strings.Cut(pageFile(t, "web.yaml"), "---\n")
	c.putDocument(t, site, replace(t, doc, "name: site", "name: "+site, "rate: 600, per: 1m", "rate: 3, per: 8760h"))
	setLimit(t, c, p, 2)
	prog := p.program
	prog.list = site + "," + p.policy()
	p = startProxy(t, c, prog)

	madeUp := headers("X-Api-Key: RANDOM")
	testutil.Equal(t, "with made-up keys", newUser(p).Statuses(madeUp, 4), "[200 200 200 429]")
	testutil.Equal(t, "with one key", newUser(p).WithKey("ann").Statuses(request{}, 3), "[200 200 429]")

	banned := newUser(p)
	_, err := c.admin.PutOverride(t.Context(), site, api.Override{Network: banned.IP.String() + "/32", Action: api.ActionBan})
	testutil.Must(t, err)
	testutil.Equal(t, "the banned address", banned.Send(madeUp).Status, 429)
}
