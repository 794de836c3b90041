package raftnode

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestANodeCanJoinThroughOneThatHasJustJoined(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	first := c.nodes[0].nodeFile.Get()
	c.close(0)
	// The second node is in the cluster, but no leader has added it yet.
	second := disk.NodeState{MemberID: "n2", ClusterID: first.ClusterID, Shards: 2, Members: first.Members}
	writeNodeFile(t, c.dataDir(1), second)
	c.open(1)
	third := c.open(2, joining(c.addrs[1]))
	testutil.Eventually(t, "the third node has to wait", func() bool {
		return strings.Contains(third.Cluster().NoCluster, "has just joined and does not know the members yet")
	})
	c.open(0)
	c.awaitVoters(2, "n1, n2, n3")
}

func TestANewNodeWithTheAddressOfAMemberWaitsForItsRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(2)
	c.addrs[3] = c.addrs[2]
	n := c.open(3, joining(c.addrs[:3]...))
	testutil.Eventually(t, "it has to wait", func() bool {
		return strings.Contains(n.Cluster().NoCluster, "is the raft address of its member n3")
	})
	c.mustRemove(0, "n3")
	c.awaitVoters(3, "n1, n2, n4")
}

func TestANodeJoinsAShardWhoseLeaderItHasNeverMet(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.mustTransfer(group.CatalogID, "n1")
	c.mustTransfer(1, "n2")
	// The third node found the cluster before n2 joined, and was stopped right away.
	first := c.nodes[0]
	writeNodeFile(t, c.dataDir(2), disk.NodeState{
		MemberID: "n3", ClusterID: first.nodeFile.Get().ClusterID, Shards: 2, Members: []member.Member{first.self},
	})
	c.open(2)
	c.awaitVoters(2, "n1, n2, n3")
}

// If it stopped in between, a shard would have a member that isn't among the cluster's nodes.
func TestNoShardAddsANodeBeforeTheCatalogHas(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, slowElections)
	c.mustTransfer(group.CatalogID, "n1")
	c.mustTransfer(1, "n2")
	asked, joiner := c.nodes[1], member.Member{ID: member.NewID("n3"), Raft: c.addrs[2], HTTP: c.addrs[3]}
	mustSucceed(t, func() error { _, err := asked.handleJoin(t.Context(), joiner); return err })
	if asked.groups.Shard(1).Replica.IsMember(joiner.ID) && !asked.groups.All()[group.CatalogID].Replica.IsMember(joiner.ID) {
		t.Error("the node is in shard 1, but not in the catalog's group")
	}
}
