//go:build check

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

func TestASplitSurvivesFaultsDuringItsPreparation(t *testing.T) {
	const keys, catalogLeaderDies = 400, "the leader of the catalog dies"
	for _, tc := range []struct {
		name   string
		fault  func(c scene, leader, follower *node) (mend func())
		atMost time.Duration // until the split is done
	}{
		{"none", func(scene, *node, *node) func() { return func() {} }, time.Second},
		{"a follower dies", func(c scene, _, follower *node) func() { return c.down(follower, true) }, 4 * time.Second},
		{"a follower freezes", func(c scene, _, follower *node) func() { return c.pause(follower) }, 4 * time.Second},
		{"a follower is slow", func(c scene, leader, follower *node) func() {
			c.delay([]*node{follower}, []*node{leader}, 3*time.Second)
			return func() { c.delay([]*node{follower}, []*node{leader}, 0) }
		}, 4 * time.Second},
		{"the leader dies", func(c scene, leader, _ *node) func() { return c.down(leader, true) }, 6 * time.Second},
		// The shard's leader may be waiting for its reply to the commit, which takes until the call's timeout.
		{catalogLeaderDies, func(c scene, _, follower *node) func() { return c.down(follower, true) }, rpc.Timeout + time.Second},
		{"the leader changes", func(c scene, _, follower *node) func() {
			c.makeLeader(follower, 1)
			return func() {}
		}, 4 * time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			setup{nodes: 3}.run(t, func(t *testing.T, c scene) {
				takeFromAll := func(wantUsed int64) {
					var takes []client.Request
					for k := range keys {
						takes = append(takes, client.Request{Policy: "api", Key: fmt.Sprint("k", k)})
					}
					results, err := c.op.cl.TakeBatch(t.Context(), takes)
					testutil.Must(t, err)
					for _, r := range results {
						testutil.Must(t, r.Err)
						testutil.Equal(t, "the remaining tokens", r.Remaining, quota-wantUsed)
					}
				}
				takeFromAll(1)
				leader := c.leaderOf(1)
				others := without(c.nodes, leader)
				if tc.name == catalogLeaderDies {
					c.makeLeader(others[0], 0)
				} else {
					c.makeLeader(others[1], 0)
				}
				c.retrying.Go(func() { _ = c.request("POST", "/v1/cluster/split?force=true", api.SplitRequest{To: 2}) })
				defer c.retrying.Wait()
				testutil.Equal(t, "a follower prepares", c.awaitPreparation(others[:1]) != nil, true)

				began := time.Now()
				mend := tc.fault(c, leader, others[0])
				c.await("the split is done", func() bool { return others[1].proc.srv.Node().CatalogView().Shards() == 2 })
				testutil.Between(t, "the split's duration in virtual time", time.Since(began), 0, tc.atMost)
				takeFromAll(2)
				if !others[0].running() {
					c.compactLog(1) // so that it has to install a snapshot
				}
				mend()
				testutil.Must(t, c.waitReady(c.nemesis))
				c.compactLog(1)
				c.checkSnapshots()
			})
		})
	}
}
