package raftnode

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// hasTimeouts reports whether both election timeouts are d.
func (g *group) hasTimeouts(d time.Duration) bool {
	rc := g.Raft.ReloadableConfig()
	return rc.HeartbeatTimeout == d && rc.ElectionTimeout == d
}

func TestFollowersElectSoonerIfTheLeadersProcessHasEnded(t *testing.T) {
	t.Parallel()
	c, at := startWithSlowElections(t)
	gone := c.nodes[at].self.ID
	followers := []*Node{c.nodes[(at+1)%3], c.nodes[(at+2)%3]}
	// Like a kill, this closes the port and all connections at once.
	if err := c.nodes[at].port.Close(); err != nil {
		t.Fatal(err)
	}
	for _, n := range followers {
		testutil.Eventually(t, "a follower halves its timeouts", func() bool { return n.groups().all[1].hasTimeouts(slowTimeout / 2) })
		n.onDisconnect(t.Context(), gone)
	}
	c.close(at)
	c.mustTake(1)
	for _, n := range followers {
		for _, g := range n.groups().all {
			testutil.Eventually(t, "the normal timeouts are back", func() bool {
				return g.Leader() != "" && g.Leader() != gone && g.hasTimeouts(slowTimeout)
			})
		}
	}
	for rest, times := range c.log.(*lineCount).counts() {
		if times != 1 {
			t.Errorf("logged %d times:%s", times, rest)
		}
	}
}

func TestFollowersKeepTheirTimeoutsWhileTheLeadersPortIsOpen(t *testing.T) {
	t.Parallel()
	c, at := startWithSlowElections(t)
	n := c.nodes[(at+1)%3]
	g := n.groups().all[1]
	n.onDisconnect(t.Context(), c.nodes[at].self.ID)
	if !g.hasTimeouts(slowTimeout) {
		t.Error("the leader is alive, but its follower has other timeouts")
	}
}

func TestAFailoverDoesNotLetARemovedNodeStandForElection(t *testing.T) {
	t.Parallel()
	c, at := startWithSlowElections(t)
	g := c.nodes[(at+1)%3].groups().all[1]
	g.StopElections()
	ended, end := context.WithCancel(t.Context())
	end()
	g.ElectSooner(ended, g.Raft.CurrentTerm())
	if !g.hasTimeouts(replica.Never) {
		t.Error("a removed node has election timeouts again")
	}
}

func TestNobodyWaitsForAPeerWhoseProcessHasEnded(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", reserveAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{nodeState: &nodeState{cfg: Config{Name: "a", Dial: mesh.DialTCP}, peers: peers.New(peers.Config{
		Port: mesh.New(mesh.Config{}), Members: []Member{{ID: "b", Raft: l.Addr().String()}},
	})}}
	n.opened.Store(&groups{})
	n.onDisconnect(t.Context(), "b")
	if n.peers.IsSilent("b") {
		t.Error("a peer with an open port counts as silent")
	}
	l.Close()
	n.onDisconnect(t.Context(), "b")
	if !n.peers.IsSilent("b") {
		t.Error("a peer with a closed port does not count as silent")
	}
}

func TestFollowersSendNoTakesToASilentLeader(t *testing.T) {
	t.Parallel()
	c, at := startWithSlowElections(t)
	silent, n := c.nodes[at], c.nodes[(at+1)%3]
	g := n.groups().all[1]
	testutil.Eventually(t, "the follower hears from its leader", func() bool {
		leader, _, _ := n.Shards.Leader(1)
		return leader.ID == silent.self.ID
	})
	testutil.Must(t, silent.groups().all[1].Raft.Shutdown().Error()) // its port stays open
	testutil.Eventually(t, "the follower misses its leader", func() bool {
		return time.Since(g.Raft.LastContact()) > slowTimeout || g.Leader() != silent.self.ID
	})
	if leader, _, _ := n.Shards.Leader(1); leader.ID == silent.self.ID {
		t.Errorf("takes still go to %s", silent.Name())
	}
}
