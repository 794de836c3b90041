package raftnode

import (
	"net"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestAPeerCountsAsDeadOnlyIfItsPortIsClosed(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", process.FreeAddr())
	testutil.Must(t, err)
	tracker := peers.New(peers.Config{Members: []member.Member{{ID: "b", Raft: l.Addr().String()}}})
	n := &Node{cfg: Config{Dial: mesh.DialTCP}, peers: tracker, groups: group.New(group.Config{})}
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

// An election would hide the rule, so none may happen: n3 is gone, and Raft on n1 never gives up on its leader.
func TestFollowersSendNoTakesToASilentLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, slowElections)
	silent, n := c.awaitPreferredLeader(1), c.nodes[0]
	g := n.groups.All()[1]
	testutil.Eventually(t, "the follower hears from its leader", func() bool {
		return n.groups.Leader(1).MemberID == string(silent.self.ID)
	})
	g.Replica.StopElections()
	testutil.Must(t, c.nodes[2].groups.All()[1].Replica.Close())
	testutil.Must(t, silent.groups.All()[1].Replica.Close()) // its port stays open
	// A leader isn't unresponsive while its status says that it serves. The last such status may be newer than its last
	// heartbeat.
	testutil.Eventually(t, "the follower misses its leader", func() bool {
		return time.Since(g.Replica.LastContact()) > slowTimeout && n.peers.LeaderSince(1, 0) == ""
	})
	testutil.Equal(t, "the leader according to Raft", g.Replica.Leader(), silent.self.ID)
	if n.groups.Leader(1).MemberID == string(silent.self.ID) {
		t.Errorf("takes still go to %s", silent.Name())
	}
}
