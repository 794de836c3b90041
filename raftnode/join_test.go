package raftnode

import (
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

func TestANewNodeGetsAVoteInEveryGroup(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	l := c.listen(3)
	cfg := c.config(3)
	cfg.Join = c.addrs[:1]
	c.nodes = append(c.nodes, c.open(cfg, l))
	testutil.Eventually(t, "the fourth node votes in every group", func() bool {
		groups := c.nodes[3].groupList()
		for _, g := range groups {
			if len(g.Voters()) != 4 {
				return false
			}
		}
		return groups != nil
	})
	if got := c.nodes[3].Cluster().Nodes; len(got) != 4 {
		t.Errorf("the cluster lists %d nodes, want 4", len(got))
	}
}

func TestANodeCanJoinThroughOneThatHasJustJoined(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	cluster := c.nodes[0].Cluster().ClusterID
	members := c.nodes[0].groupList().catalog().members()
	for i := range 3 {
		c.close(i)
	}
	// The fourth node is in the cluster, but no leader has added it yet.
	fourth := c.listen(3)
	cfg := c.config(3)
	d, err := disk.Open(cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	id := disk.Identity{NodeID: disk.ID(cfg.NodeID), ClusterID: cluster, Shards: 2, Members: members}
	if err := errors.Join(disk.WriteIdentity(d, id), d.Close()); err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, c.open(cfg, fourth))
	fifth := c.listen(4)
	cfg = c.config(4)
	cfg.Join = c.addrs[3:4]
	c.nodes = append(c.nodes, c.open(cfg, fifth))
	testutil.Eventually(t, "the fifth node has to wait", func() bool {
		return strings.Contains(c.nodes[4].Cluster().NoCluster, "has just joined and does not know the members yet")
	})
	for i := range 3 {
		c.nodes[i] = c.open(c.config(i), c.listen(i))
	}
	testutil.Eventually(t, "both vote in every group", func() bool {
		for _, n := range c.nodes[3:] {
			groups := n.groupList()
			for _, g := range groups {
				if len(g.Voters()) != 5 {
					return false
				}
			}
			if groups == nil {
				return false
			}
		}
		return true
	})
}

func TestANewNodeWithTheAddressOfAMemberWaitsForItsRemoval(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(2)
	cfg := c.config(2)
	cfg.NodeID, cfg.DataDir, cfg.Join = "n4", filepath.Join(c.dir, "3"), c.addrs
	l := c.listen(2)
	c.addrs = append(c.addrs, c.addrs[2])
	c.nodes = append(c.nodes, c.open(cfg, l))
	testutil.Eventually(t, "it has to wait", func() bool {
		return strings.Contains(c.nodes[3].Cluster().NoCluster, "is the raft address of its member n3")
	})
	c.mustTake(1)
	if _, ok := c.nodes[0].groupList().catalog().memberNamed("n4"); ok {
		t.Error("it joined before the removal")
	}
	insist(t, func() error { return c.nodes[0].RemoveMember(request(t), "n3") })
	testutil.Eventually(t, "it votes in every group", func() bool {
		groups := c.nodes[3].groupList()
		for _, g := range groups {
			if len(g.Voters()) != 3 || !g.IsMember(c.nodes[3].self.ID) {
				return false
			}
		}
		return groups != nil
	})
	c.mustTake(1)
}

// n2 moves to the old address of n3 while n1 is down.
func TestANodeRefusesCallsForAnotherNodeAtItsOldAddress(t *testing.T) {
	c := startCluster(t, 3)
	c.mustTake(1)
	c.close(0)
	move := func(i int, l net.Listener) {
		c.close(i)
		c.addrs[i] = l.Addr().String()
		c.nodes[i] = c.open(c.config(i), l)
		c.ready()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	left := c.addrs[2]
	move(2, l)
	if l, err = net.Listen("tcp", left); err != nil {
		t.Fatal(err)
	}
	move(1, l)
	c.nodes[0] = c.open(c.config(0), c.listen(0))
	var refused *mesh.RefusedError
	if _, err := c.nodes[0].peers.Ask(t.Context(), Member{ID: c.ids[2], Raft: left}); !errors.As(err, &refused) || !strings.Contains(err.Error(), "is "+string(c.ids[1])+", not "+string(c.ids[2])) {
		t.Errorf("at the address that n3 has left: %v", err)
	}
	testutil.Eventually(t, "n1 knows the new addresses", func() bool {
		two, ok := c.nodes[0].peers.Status(c.ids[1])
		three, ok2 := c.nodes[0].peers.Status(c.ids[2])
		return ok && ok2 && two.Raft == c.addrs[1] && three.Raft == c.addrs[2]
	})
	c.ready()
	c.mustTake(1)
}
