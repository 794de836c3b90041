//go:build check

package proxies

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnAbusiveVisitorGainsNothingAndHurtsNobody(t *testing.T) {
	c := startCluster(t)
	for _, prog := range programs {
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			if prog.name == "traefik" { // each of its health checks has a new connection, so they bypass the relays
				prog.edits = []string{"healthCheck: {", "healthCheck: {port: " + portOf(c.addrs[0]) + ", "}
			}
			var opened atomic.Int64
			p, _ := startBehindRelays(t, c, prog, &opened)
			setLimit(t, c, p, abuse.Limit)
			for _, row := range abuse.Table {
				t.Run(row.Name, func(t *testing.T) {
					opened.Store(0)
					abuse.Route{Site: p.addr, Path: "/search", KeyHeader: "X-Api-Key"}.Try(t, row)
					if !row.OwnKeys {
						abuse.Route{Site: p.addr, Path: "/search"}.Try(t, row)
					}
					if row.Send == nil { // requests that overlap need more connections
						testutil.Between(t, "new connections to the nodes", opened.Load(), 0, abuse.Repeats-1)
					}
				})
			}
			testutil.Equal(t, "another header with underscores", newUser(p).Send(headers("X_Other: 1")).Get("App-Other"), "1")
			testutil.Equal(t, "a control byte", newUser(p).WithKey("a\x01").Send(request{}).Status, 400)
		})
	}
}

func TestACeilingKeepsMadeUpKeysFromTheNodes(t *testing.T) {
	// On a busy machine, a flood hardly exceeds the manual's 100 per second.
	const rate = 10
	lower := map[string][]string{
		"haproxy": {"ge 100 }", "ge 10 }"},
		"traefik": {"average: 100, burst: 100,", "average: 10, burst: 10,"},
	}
	c := startCluster(t)
	for _, prog := range programs {
		ceiling, err := manual.Ceiling(prog.name)
		testutil.Must(t, err)
		if ceiling == nil {
			continue
		}
		t.Run(prog.name, func(t *testing.T) {
			testutil.NeedProgram(t, prog.name)
			block := &ceiling[len(ceiling)-1]
			*block = replace(t, *block, lower[prog.name]...)
			prog.edits = ceiling
			p := startProxy(t, c, prog)
			before, abuser := c.checks(t), newUser(p)
			start := time.Now()
			flood(t, abuser, headers("X-Api-Key: RANDOM"))
			allowed := int(rate * (1 + time.Since(start).Seconds())) // a burst, then the rate
			// The factor is for HAProxy, which only estimates the rate.
			testutil.Between(t, "checks", c.checks(t)-before, rate, 2*allowed)
			testutil.Eventually(t, "an address above the ceiling is still served", func() bool {
				return countServed(abuser.Pipeline(headers("X-Api-Key: RANDOM"), 200)) > 0
			})
			testutil.Equal(t, "another visitor", newUser(p).Send(request{}).Admitted(), true)
		})
	}
}

func TestThePageShowsTheShippedExamples(t *testing.T) {
	for _, file := range []string{
		"caddy/Caddyfile", "traefik/traefik.yaml", "traefik/routes.yaml", "haproxy/haproxy.cfg",
	} {
		_, name, _ := strings.Cut(file, "/")
		testutil.Equal(t, file, pageFile(t, name), testutil.ReadFile(t, shipped+"/"+file))
	}
}
