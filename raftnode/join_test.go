package raftnode

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestANodeCanJoinThroughOneThatHasJustJoined(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTake(1)
	cluster := c.nodes[0].Cluster().ClusterID
	members := c.nodes[0].groups().catalog.members()
	c.closeAll()
	// The fourth node is in the cluster, but no leader has added it yet.
	fourth := c.listen(3)
	cfg := c.config(3)
	d, err := disk.Open(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	id := disk.Identity{NodeID: member.ID(cfg.Name), ClusterID: cluster, Shards: 2, Members: members}
	if err := errors.Join(id.Save(d), d.Close()); err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, c.open(cfg, fourth))
	c.addNode(3)
	testutil.Eventually(t, "the fifth node has to wait", func() bool {
		return strings.Contains(c.nodes[4].Cluster().NoCluster, "has just joined and does not know the members yet")
	})
	for i := range 3 {
		c.reopen(i)
	}
	c.awaitVoters(3, "n1, n2, n3, n4, n5")
	c.awaitVoters(4, "n1, n2, n3, n4, n5")
}

func TestANewNodeWithTheAddressOfAMemberWaitsForItsRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(2)
	cfg := c.config(2)
	cfg.Name, cfg.DataDir, cfg.Join = "n4", filepath.Join(c.dir, "3"), c.addrs
	l := c.listen(2)
	c.addrs = append(c.addrs, c.addrs[2])
	c.nodes = append(c.nodes, c.open(cfg, l))
	testutil.Eventually(t, "it has to wait", func() bool {
		return strings.Contains(c.nodes[3].Cluster().NoCluster, "is the raft address of its member n3")
	})
	c.mustTake(1)
	if _, ok := c.nodes[0].groups().catalog.memberNamed("n4"); ok {
		t.Error("it joined before the removal")
	}
	mustSucceed(t, func() error { return c.nodes[0].RemoveMember(requestContext(t), "n3") })
	c.awaitVoters(3, "n1, n2, n4")
	c.mustTake(1)
}

// n2 moves to the old address of n3 while n1 is down.
func TestANodeRefusesCallsForAnotherNodeAtItsOldAddress(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(0)
	move := func(i int, addr string) {
		c.close(i)
		c.addrs[i] = addr
		c.reopen(i)
		c.awaitReady()
	}
	left := c.addrs[2]
	move(2, reserveAddr(t))
	move(1, left)
	c.reopen(0)
	var refused *mesh.RefusedError
	_, err := c.nodes[0].peers.Ask(t.Context(), Member{ID: c.ids[2], Raft: left})
	if !errors.As(err, &refused) || !strings.Contains(err.Error(), "is "+string(c.ids[1])+", not "+string(c.ids[2])) {
		t.Errorf("a call to n3's old address returned %v, want a refusal by n2", err)
	}
	testutil.Eventually(t, "n1 knows the new addresses", func() bool {
		two, ok := c.nodes[0].peers.Status(c.ids[1])
		three, ok2 := c.nodes[0].peers.Status(c.ids[2])
		return ok && ok2 && two.Raft == c.addrs[1] && three.Raft == c.addrs[2]
	})
	c.awaitReady()
	c.mustTake(1)
}
