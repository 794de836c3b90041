package raftnode

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// awaitForgotten waits until node i has no addresses of a node, in memory or on disk.
func (c *testCluster) awaitForgotten(i int, name string) {
	c.t.Helper()
	testutil.Eventually(c.t, name+" is forgotten", func() bool {
		known := slices.Concat(c.nodes[i].peers.Members(), c.nodes[i].nodeFile.Get().Members)
		return !slices.ContainsFunc(known, func(m member.Member) bool { return m.ID.NodeID() == name })
	})
}

func TestALeaderThatRemovesItselfStandsAside(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	at, n := c.leader(1)
	c.mustRemove(at, n.Name())
	if !n.removalBegun(n.self.ID) {
		t.Error("a removed node counts as a member")
	}
	c.awaitForgotten((at+1)%3, n.Name())
	c.awaitCheck(at, "member", "was removed from the cluster; to use it again, start it with an empty data directory")
	if n.CatalogCurrent() {
		t.Error("the catalog of a removed node counts as current")
	}
	testutil.Eventually(t, "the removed node knows the new leader", func() bool {
		_, next := c.leader(1)
		return n.groups.Leader(1).MemberID == string(next.self.ID)
	})
	c.awaitGroups(at, "it asks for no votes", func(g *group.Group) bool { return hasTimeouts(g, replica.NoTimeout) })
	if n.groups.All()[1].Replica.Campaign(t.Context(), replica.LeaderSilent) {
		t.Error("the removed node stands for election")
	}
}

func TestANodeThatWasRemovedWhileItWasDownCannotComeBack(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(2)
	wantRefused(t, api.Conflict, "not responding: n3", func() error {
		return c.nodes[0].RemoveMember(t.Context(), "n2")
	})
	if c.nodes[1].removalBegun(c.nodes[1].self.ID) {
		t.Fatal("n2 is marked as removed after the refusal")
	}
	c.mustRemove(0, "n3")
	c.open(2)
	c.awaitCheck(2, "member", "was removed")
	if nodes := c.nodes[2].Cluster().Nodes; len(nodes) != 2 {
		t.Errorf("the removed node lists %+v, want only the two others", nodes)
	}
	c.awaitForgotten(0, "n3")
	c.awaitForgotten(1, "n3")
	c.close(2)

	// With an empty directory, it is a new node.
	c.open(2, inDir(c.dataDir(3)), joining(c.addrs[:2]...))
	c.awaitVoters(2, "n1, n2, n3")
}

func TestImpossibleRemovalsAreRefused(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	n := c.nodes[0]
	c.open(2, joining(c.addrs[0]), func(cfg *Config) { cfg.Name = "n2" })
	c.awaitCheck(2, "member", "rlstore cluster replace n2")
	testutil.Eventually(t, "the second n2 waits", func() bool { return len(n.Cluster().Waiting) == 1 })
	wantRefused(t, api.Conflict, "to replace it, stop it first", func() error {
		return n.ReplaceMember(t.Context(), "n2")
	})
	c.close(2)
	wantRefused(t, api.NotFound, "there is no node n9", func() error { return n.RemoveMember(t.Context(), "n9") })
	c.mustRemove(1, "n2")
	wantRefused(t, api.Conflict, "the only voter", func() error { return n.RemoveMember(t.Context(), "n1") })
	c.mustTake(1)
}

// interruptRemoval does what a request to remove n3 does, up to the first of its two shards.
func (c *testCluster) interruptRemoval() (id member.ID) {
	c.t.Helper()
	id = c.nodes[2].self.ID
	c.mustChange(catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: string(id)}})
	mustSucceed(c.t, func() error { return c.nodes[0].groups.RemoveMember(c.t.Context(), 2, id) })
	return id
}

func TestASecondRequestCompletesAnInterruptedRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) { cfg.finishRemovalsEvery = time.Hour })
	id := c.interruptRemoval()
	testutil.Eventually(t, "the other shard removes it by itself", func() bool {
		return !c.nodes[0].groups.Shard(1).Replica.IsMember(id)
	})
	testutil.Equal(t, "members before the removal is complete", len(c.nodes[0].Cluster().Nodes), 3)
	c.mustRemove(1, "n3")
	c.awaitForgotten(0, "n3")
}

func TestTheLeadersCompleteAnInterruptedRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.interruptRemoval()
	c.awaitVoters(0, "n1, n2")
	c.awaitForgotten(0, "n3")
}

// n3 restarts with an empty disk but the same name and address, like a pod of a StatefulSet.
func TestANodeThatLostItsDiskIsReplacedForGood(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for range 2 { // it can restart while it waits
		c.close(2)
		c.open(2, inDir(c.dataDir(3)), joining(c.addrs[:2]...))
		c.awaitCheck(2, "member", "rlstore cluster replace n3")
	}
	wantRefused(t, api.Conflict, "cluster replace n3", func() error {
		return c.nodes[0].AddMember(t.Context(), "n3", "", "")
	})

	// Two operators replace it at the same time. The slower one may be told that n3 responds again.
	replace := func(i int) error { return c.nodes[i].ReplaceMember(t.Context(), "n3") }
	second := make(chan error, 1)
	go func() { second <- finalError(t, func() error { return replace(1) }) }()
	firstErr := finalError(t, func() error { return replace(0) })
	if secondErr := <-second; firstErr != nil && (api.AsProblem(firstErr).Code != api.Conflict || secondErr != nil) {
		t.Fatalf("got %v and %v, want one replacement to succeed", firstErr, secondErr)
	}
	wantRefused(t, api.Conflict, "there is nothing left to do", func() error { return replace(0) })
	c.awaitReady()
	c.awaitVoters(0, "n1, n2, n3")

	c.close(2)
	old := c.open(2)
	c.awaitCheck(2, "member", "was removed")
	if c.nodes[0].groups.Shard(1).Replica.IsMember(old.self.ID) {
		t.Error("the old disk is a member")
	}
}

// Shard 1 stops as soon as the catalog has recorded the removal.
func TestARemovalThatFailsMidwayHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	var shard atomic.Pointer[group.Shard]
	n := startCluster(t, 1, func(cfg *Config) {
		cfg.OnCatalogChange = func() {
			if s := shard.Load(); s != nil {
				_ = s.Replica.Close()
			}
		}
	}).nodes[0]
	for _, g := range n.groups.All() {
		mustSucceed(t, func() error { return g.AddMember(t.Context(), member.Member{ID: "n2#1", Raft: "127.0.0.1:1"}) })
	}
	shard.Store(n.groups.Shard(1))
	err := n.RemoveMember(t.Context(), "n2")
	if p := api.AsProblem(err); p.Outcome != api.Unknown || !strings.Contains(p.Detail, "only partly removed") {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}
