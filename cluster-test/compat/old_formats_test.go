//go:build check

package compat

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// eachFormat has the first version with each format.
var eachFormat = slices.CompactFunc(slices.Clone(dataVersions), func(a, b *version) bool { return a.format == b.format })

func TestAClusterOfEachFormatOpensWholeWithOneMemberDead(t *testing.T) {
	forEach(t, built(eachFormat), func(t *testing.T, old *version) {
		for _, ending := range []string{"stopped", "killed"} {
			t.Run(ending, func(t *testing.T) {
				current.binary(t)
				nodes := startCluster(t, old, 3, "--shards=2", "--root-token-file="+rootTokenFile(t))
				dead := nodes[2]
				f := fill(t, nodes[0])
				dead.Proc.Kill() // so it misses the bills
				awaitLeaders(t, nodes[0], dead)
				books := fillBooks(t, old, nodes[0])
				readAll := func(n *process.Node) []string {
					return slices.Concat(readData(t, n), readSettings(t, n), books.read(t, n))
				}
				had := readAll(nodes[0])

				for _, n := range nodes[:2] {
					if ending == "stopped" {
						testutil.Must(t, stop(t, n.Proc))
					}
					n.Proc.Kill()
					n.Bin = current.binary(t)
				}
				testutil.Must(t, nodes[:2].Start(t.Context()))
				c := newClient(t, nodes[:2].URLs(), client.WithToken(rootToken))
				wantFormat(t, c, max(old.format, formats.Served.Since()))
				wantAll(t, old, had, readAll(nodes[1]))

				// With n1 down, the node that has missed the bills and the new format must catch up to form a majority.
				nodes.Kill()
				dead.Bin = current.binary(t)
				testutil.Must(t, nodes[1:].Start(t.Context()))
				wantAll(t, old, had, readAll(dead))
				f.checkTokens(t, dead)
				f.checkHolds(t, dead)
				books.checkGoOn(t, dead)
			})
		}
	})
}

// awaitLeaders waits until n serves every shard without a node that has died.
func awaitLeaders(t *testing.T, n, dead *process.Node) {
	t.Helper()
	testutil.Eventually(t, "other nodes lead", func() bool {
		isLeaderless := func(s api.ShardStatus) bool { return s.Leader == nil || *s.Leader == dead.ID }
		return !slices.ContainsFunc(getAs[api.Cluster](t, n, "GET /v1/cluster", "").Shards, isLeaderless)
	})
	testutil.Must(t, n.WaitReady(t.Context()))
}

// books are the bills and credits in a cluster, as far as its release has them.
type books struct{ reservation, receipt any }

func fillBooks(t *testing.T, v *version, n *process.Node) (b books) {
	if v.atLeast("0.3.0") {
		b.reservation = fillBills(t, n)
	}
	if v.atLeast("0.4.0") {
		b.receipt = fillCredits(t, n)
	}
	return b
}

func (b books) read(t *testing.T, n *process.Node) (facts []string) {
	if b.reservation != nil {
		facts = append(facts, strings.Join(readBills(t, n), "\n")) // as one fact, so that an extra row is noticed
	}
	if b.receipt != nil {
		facts = append(facts, readCredits(t, n)...)
	}
	return facts
}

func (b books) checkGoOn(t *testing.T, n *process.Node) {
	if b.reservation != nil {
		checkBillsGoOn(t, n, b.reservation)
	}
	if b.receipt != nil {
		checkCreditsGoOn(t, n, b.receipt)
	}
}

func wantServedFormat(t *testing.T, c *client.Client) {
	t.Helper()
	wantFormat(t, c, formats.Served.Since())
}

func wantFormat(t *testing.T, c *client.Client, want uint8) {
	t.Helper()
	status, err := c.Cluster(t.Context())
	testutil.Must(t, err)
	testutil.Equal(t, "the format", status.Format.Active, want)
}
