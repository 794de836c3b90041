package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/member"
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
		change := func(cmd catalogfsm.Command) error {
			_, err := leader.proc.srv.Node().ChangeCatalog(t.Context(), cmd)
			return err
		}
		record := catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: string(removed.disk.state.MemberID)}}
		testutil.Must(t, change(record))
		c.await("the node knows that it was removed", removed.proc.srv.Node().Removed)
		testutil.Equal(t, "spare nodes", leader.status().SpareNodes, 1)

		c.cut(ids([]*node{leader}), ids(without(c.nodes, leader, removed)))
		_ = change(record)
		c.down(leader, true)
		c.await("a node that stays leads the catalog", func() bool { return c.leaderOf(0) != removed })
	})
}

func (n *node) isAmong(members []member.ID) bool {
	return slices.ContainsFunc(members, func(id member.ID) bool { return id.Name() == n.id })
}

// voting returns the voters of a group, as its leader knows them.
func (c scene) voting(id uint32) []*node {
	voters := c.leaderOf(id).group(id).Replica.Voters()
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.isAmong(voters) })
}

// beginRemoval returns when a node is leaving. The cluster then carries on by itself.
func (c scene) beginRemoval(n *node) {
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	go c.op.node(n.http(), time.Minute).Call(ctx, "DELETE", "/v1/cluster/members/"+n.id, nil, nil)
	c.await(n.id+" is leaving", func() bool { return health.Leaving(&n.status().Cluster, n.id) })
}
