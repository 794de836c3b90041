//go:build check

package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// The leader dies while the entry that takes a vote away is on its way, and only that voter has a fast link. If the voter
// got the entry, it would neither stand for election nor vote for the others, whose logs are shorter.
func TestAGroupSurvivesLosingItsLeaderWhileItDropsAVoter(t *testing.T) {
	for id := range uint32(2) { // the catalog demotes, and a shard removes
		t.Run(fmt.Sprint("group ", id), func(t *testing.T) {
			setup{nodes: 4, factor: "3"}.run(t, func(t *testing.T, c scene) {
				dropped := without(c.voting(id), c.leaderOf(id))[0]
				others := without(c.nodes, dropped)
				c.delay(others, others, 100*time.Millisecond)
				c.beginRemoval(dropped)

				var leader *node
				testutil.Equal(t, "a leader drops the voter", poll.Within(t.Context(), time.Minute, time.Millisecond, func() bool {
					for _, n := range others {
						if g := n.group(id); g != nil && g.Replica.IsLeader() && !dropped.isAmong(g.Replica.Voters()) {
							leader = n
						}
					}
					return leader != nil
				}), true)
				time.Sleep(50 * time.Millisecond)
				testutil.Equal(t, "spare nodes", dropped.status().SpareNodes, 1)
				c.cut(ids([]*node{leader}), ids(others))
				c.down(leader, true)
				c.leaderOf(id)
			})
		})
	}
}

// A removal is interrupted after its first step, so the removed node still votes on the catalog. Then it alone gets an entry.
func TestAGroupSurvivesLosingItsLeaderIfAHalfRemovedVoterHasTheBestLog(t *testing.T) {
	setup{nodes: 4}.run(t, func(t *testing.T, c scene) {
		leader := c.leaderOf(0)
		removed := without(c.nodes, leader)[0]
		record := func() error {
			_, err := leader.proc.srv.Node().ChangeCatalog(t.Context(), removed.removalRecord())
			return err
		}
		testutil.Must(t, record())
		testutil.Equal(t, "spare nodes", leader.status().SpareNodes, 1)

		c.cut(ids([]*node{leader}), ids(without(c.nodes, leader, removed)))
		_ = record()
		c.await("the node knows that it was removed", removed.proc.srv.Node().Removed)
		c.down(leader, true)
		c.await("the removal is finished", func() bool { return !removed.isAmong(c.leaderOf(0).group(0).Replica.Voters()) })
	})
}

func TestARemovalThatCantFinishCanBeCanceled(t *testing.T) {
	setup{nodes: 4, factor: "3"}.run(t, func(t *testing.T, c scene) {
		assignedNodes := c.voting(1)
		leaving, lost := assignedNodes[0], without(c.nodes, assignedNodes...)[0]
		c.down(lost, false)
		ended := c.beginRemoval(leaving)
		c.await("status says what the removal waits for", func() bool {
			want := "once " + lost.id + " is up and has disk space, or another node joins; to keep it, run 'rlstore cluster cancel removal'"
			return strings.Contains(fmt.Sprint(leaving.status().Moves()), want)
		})

		res, err := c.op.cl.CancelWork(t.Context(), api.CancelRequest{Work: api.WorkRemoval})
		testutil.Must(t, err)
		testutil.Equal(t, "the nodes that stay", fmt.Sprint(res.Staying), "["+leaving.id+"]")
		testutil.Contains(t, "the answer to the removal", fmt.Sprint(<-ended), "its removal was canceled")
		// A node may have found it vacant just before the cancel.
		_, err = assignedNodes[1].proc.srv.Node().ChangeCatalog(t.Context(), leaving.removalRecord())
		testutil.Contains(t, "the answer to a late record", fmt.Sprint(err), "its removal was canceled")

		lost.gone = true
		c.await(lost.id+" is removed instead", func() bool { c.remove(lost, 20*time.Second); return lost.removed })
		c.followAdvice()
		testutil.Equal(t, "spare nodes", leaving.status().SpareNodes, 1)
	})
}

// Three nodes join one after the other, so the goal changes while shards are moving.
func TestMembersAreFinalOnceNothingIsMoving(t *testing.T) {
	setup{nodes: 3, factor: "3", zones: 3}.run(t, func(t *testing.T, c scene) {
		c.splitInto(6)
		for range 3 {
			time.Sleep(upTo(c.world.rng, time.Second))
			c.newNode()
		}
		claims := map[string]string{} // the members of all shards, and a node that has called them final
		restingSince := time.Now()
		testutil.Equal(t, "the cluster comes to rest", poll.Within(t.Context(), time.Minute, 10*time.Millisecond, func() bool {
			for _, n := range c.nodes {
				if now := n.proc.srv.Cluster(); now.Moving || len(now.Nodes) < 6 {
					restingSince = time.Now()
				} else {
					claims[describeMembers(now.Shards)] = n.id
				}
			}
			return time.Since(restingSince) > 2*peers.ReachableFor // the first move can begin 3 s after a join
		}), true)
		if len(claims) != 1 {
			t.Errorf("the nodes have called different members final: %v", claims)
		}
	})
}

func describeMembers(shards []api.ShardStatus) (text string) {
	for _, s := range shards {
		text += fmt.Sprintf("\n%d:", s.ID)
		for _, m := range s.Members {
			text += fmt.Sprintf(" %s(%v)", m.ID, m.Voter)
		}
	}
	return text
}

// removalRecord returns the command after which a node can't stay.
func (n *node) removalRecord() (cmd catalogfsm.Command) {
	n.disk.change(func(d *drive) { cmd.RemoveMember = &catalogfsm.RemoveMember{ID: string(d.state.MemberID)} })
	return cmd
}

func (n *node) isAmong(members []member.ID) bool {
	return slices.ContainsFunc(members, func(id member.ID) bool { return id.NodeID() == n.id })
}

// voting returns the voters of a group, as its leader knows them.
func (c scene) voting(id uint32) []*node {
	voters := c.leaderOf(id).group(id).Replica.Voters()
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.isAmong(voters) })
}

// beginRemoval returns when a node is leaving. The channel gets the answer to the request.
func (c scene) beginRemoval(n *node) <-chan error {
	ended := make(chan error, 1)
	go func() {
		ended <- c.op.node(n.http(), time.Minute).Call(c.t.Context(), "DELETE", "/v1/cluster/members/"+n.id, nil, nil)
	}()
	c.await(n.id+" is leaving", func() bool { return health.Leaving(&n.status().Cluster, n.id) })
	return ended
}
