//go:build check

package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode"
)

func (c scene) setAutoRepair(value string) {
	_, err := c.op.cl.SetSettings(c.t.Context(), api.Settings{AutoRepair: value})
	testutil.Must(c.t, err)
}

func (n *node) lastRepair() string { return n.proc.srv.Node().CatalogView().Repair.Action }

func (n *node) problems() string { return strings.Join(n.status().Problems, "\n") }

func (c scene) wantLeftAfterTake(want int64) {
	c.t.Helper()
	d, err := c.op.cl.Take(c.t.Context(), "api", "k", 1)
	testutil.Must(c.t, err)
	testutil.Equal(c.t, "tokens left", d.Remaining, want)
}

func TestTheReplicasOfASilentNodeMoveAwayAndReturnWithIt(t *testing.T) {
	setup{nodes: 4, factor: "3"}.run(t, func(t *testing.T, c scene) {
		c.setAutoRepair("10s")
		held := func(witness, n *node) int { return len(health.ShardsHeldBy(&witness.status().Cluster, n.id)) }
		silent := c.voting(1)[0]
		witness := without(c.nodes, silent)[0]
		c.wantLeftAfterTake(quota - 1)
		wake := c.pause(silent)
		time.Sleep(7 * time.Second)
		testutil.Contains(t, "the status", witness.problems(), "will move the replicas of "+silent.id+" to other nodes in ")
		testutil.Equal(t, "the repair before its time", witness.lastRepair(), "")
		c.await("it holds nothing", func() bool { return held(witness, silent) == 0 && !witness.status().Moving })
		testutil.Equal(t, "spare nodes", witness.status().SpareNodes, 1)
		testutil.Equal(t, "members", len(witness.status().Nodes), 4)
		c.wantLeftAfterTake(quota - 2)

		wake()
		c.await("it is no longer away", func() bool { return witness.lastRepair() == "" })
		c.down(without(c.voting(1), witness, silent)[0], true) // only the node that has returned can take over
		c.await("it holds the shard again", func() bool { return slices.Contains(health.ShardsHeldBy(&witness.status().Cluster, silent.id), 1) })
		c.wantLeftAfterTake(quota - 3)
	})
}

func TestNothingIsRepairedAfterALostZoneOrABrokenLink(t *testing.T) {
	setup{nodes: 6, factor: "3"}.run(t, func(t *testing.T, c scene) {
		c.setAutoRepair("5s")
		leader := c.leaderOf(0)
		others := without(c.nodes, leader)
		mend := c.separate([]string{leader.id}, ids(others[:1]))
		time.Sleep(20 * time.Second)
		testutil.Equal(t, "the repair after a broken link", others[1].lastRepair(), "")
		mend()

		c.down(others[0], true)
		c.down(others[1], true)
		time.Sleep(20 * time.Second)
		testutil.Equal(t, "the repair with two nodes down", leader.lastRepair(), "")
		testutil.Contains(t, "the status", leader.problems(), fmt.Sprintf("won't repair %s: %s must first be up", others[0].id, others[1].id))
	})
}

// A new machine waits under the name of one that is only paused. That returns just before, during or after the repair.
func TestOneOfTwoNodesWithANameStaysWheneverTheOldOneReturns(t *testing.T) {
	for _, away := range []time.Duration{4000, 4700, 5200, 5700, 6200, 6700, 7200, 9000, 15000} {
		t.Run(fmt.Sprint(away*time.Millisecond), func(t *testing.T) {
			rename := func(c *raftnode.Config) { c.Name = strings.Replace(c.Name, "n4", "n3", 1) }
			setup{nodes: 3, configure: rename}.run(t, func(t *testing.T, c scene) {
				c.setAutoRepair("5s")
				witness, old := c.nodes[0], c.nodes[2]
				c.makeLeader(old, 1)
				c.wantLeftAfterTake(quota - 1)
				wake := c.pause(old)
				successor := c.addNode(0, []string{witness.raft()})
				c.begin(successor)
				time.Sleep(away * time.Millisecond)
				wake()
				time.Sleep(15 * time.Second)

				stays := old
				if witness.lastRepair() == api.RepairReplace {
					stays = successor
				}
				testutil.Equal(t, "the old node has left", old.proc.srv.Node().Removed(), stays == successor)
				if away < 5000 || away > 8000 {
					testutil.Equal(t, "it was replaced", stays == successor, away > 8000)
				}
				status := witness.status()
				testutil.Equal(t, "the problems", fmt.Sprint(status.Problems), "[]")
				testutil.Equal(t, "the address of n3", status.Nodes[2].Raft, stays.raft())
				c.down(c.nodes[1], false) // so that n3 is needed
				c.wantLeftAfterTake(quota - 2)
			})
		})
	}
}
