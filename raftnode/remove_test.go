package raftnode

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// knowsAddressOf reports whether node i has the addresses of a node, in memory or on disk.
func (c *testCluster) knowsAddressOf(i int, name string) bool {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.config(i).DataDir, "node.json"))
	if err != nil {
		c.t.Fatal(err)
	}
	inMemory := slices.ContainsFunc(c.nodes[i].peers.Members(), func(m Member) bool { return m.ID.Name() == name })
	_, members, _ := strings.Cut(string(b), `"members"`)
	members, _, _ = strings.Cut(members, "]") // without those of the plan
	return inMemory || strings.Contains(members, `"`+name+`#`)
}

// startAndRemoveLeader starts three nodes and has the leader of shard 1 remove itself, which is the hardest
// case. It returns that node's index once every node knows of the removal.
func startAndRemoveLeader(t *testing.T) (c *testCluster, at int) {
	t.Helper()
	c = startCluster(t, 3)
	at, leader := c.leader(1)
	c.mustTake(1)
	id, name := leader.self.ID, leader.Name()
	mustSucceed(t, func() error { return leader.RemoveMember(requestContext(t), name) })
	if !leader.RemovalStarted() {
		t.Error("a removed node counts as a member")
	}
	rest := []int{(at + 1) % 3, (at + 2) % 3}
	testutil.Eventually(t, "every node knows", func() bool {
		for _, i := range rest {
			if slices.Contains(memberIDs(c.nodes[i]), name) || c.knowsAddressOf(i, name) {
				return false
			}
			for _, g := range c.nodes[i].groups().all {
				if g.IsMember(id) || g.Leader() == id || g.Leader() == "" {
					return false
				}
			}
		}
		return failedCheck(leader, "member") != ""
	})
	return c, at
}

func TestARemovedNodeSaysSoAndStandsAside(t *testing.T) {
	t.Parallel()
	c, at := startAndRemoveLeader(t)
	leader := c.nodes[at]
	if s := failedCheck(leader, "member"); !strings.Contains(s, "was removed") || !strings.Contains(s, "empty data directory") {
		t.Errorf("the check says %q, want the removal and advice to empty the directory", s)
	}
	testutil.Eventually(t, "the removed node knows the new leader", func() bool {
		m, _, known := leader.Shards.Leader(1)
		_, next := c.leader(1)
		return known && m.ID == next.self.ID
	})
	if leader.CatalogCurrent() {
		t.Error("the catalog of a removed node counts as current")
	}
	testutil.Eventually(t, "the removed node asks for no vote", func() bool {
		return inAllGroups(leader, func(g *group) bool { return g.hasTimeouts(replica.Never) })
	})
	c.mustTake(1)
}

func TestARemovedNodeStaysRemoved(t *testing.T) {
	t.Parallel()
	c, at := startAndRemoveLeader(t)
	leader := c.nodes[at]
	testutil.Eventually(t, "the node has saved its removal", leader.Removed)
	mustSucceed(t, func() error { return c.nodes[(at+1)%3].RemoveMember(requestContext(t), leader.Name()) }) // repeating it is harmless
	p := finalProblem(t, func() error {
		_, next := c.leader(1)
		_, err := next.groups().shard(1).addMember(requestContext(t), leader.self)
		return err
	})
	if p.Code != api.Conflict || !strings.Contains(p.Detail, "was removed") {
		t.Errorf("adding it again returned %v, want a conflict about the removal", p)
	}

	c.close(at)
	cfg := c.config(at)
	cfg.Join, cfg.Listener = c.addrs, c.listen(at)
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "was removed from its cluster") {
		t.Errorf("a restart returned %v, want an error about the removal", err)
	}
}

func TestANodeThatWasRemovedWhileItWasDownCannotComeBack(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.close(2)
	testutil.Eventually(t, "the others notice", func() bool {
		_, one := c.nodes[0].peers.Status(c.ids[2])
		_, two := c.nodes[1].peers.Status(c.ids[2])
		return !one && !two
	})
	p := finalProblem(t, func() error { return c.nodes[0].RemoveMember(requestContext(t), "n2") })
	if p.Code != api.Conflict || !strings.Contains(p.Detail, "n3") {
		t.Fatalf("removing n2 while n3 is down returned %v, want a conflict that names n3", p)
	}
	if c.nodes[0].isRemoved(c.ids[1]) {
		t.Fatal("n2 is marked as removed after the refusal")
	}
	mustSucceed(t, func() error { return c.nodes[0].RemoveMember(requestContext(t), "n3") })
	c.reopen(2)
	testutil.Eventually(t, "the node says that it was removed", func() bool { return failedCheck(c.nodes[2], "member") != "" })
	for _, i := range []int{0, 1} {
		if got := memberIDs(c.nodes[i]); !slices.Equal(got, []string{"n1", "n2"}) {
			t.Errorf("n%d lists %v, want n1 and n2", i+1, got)
		}
		testutil.Eventually(t, "its address is forgotten", func() bool { return !c.knowsAddressOf(i, "n3") })
	}
	c.close(2)

	// With an empty directory, it is a new node.
	cfg := c.config(2)
	cfg.DataDir, cfg.Join = t.TempDir(), c.addrs[:2]
	c.nodes[2] = c.open(cfg, c.listen(2))
	c.awaitReady()
	mustSucceed(t, func() error { return c.nodes[1].RemoveMember(requestContext(t), "n3") })
	c.close(2)
}

func TestARemovedNodeIsNotToldToWaitForApproval(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.needApproval = true
	c.start(2, joinAll)
	mustSucceed(t, func() error { return c.nodes[0].RemoveMember(requestContext(t), "n2") })
	members, err := c.nodes[0].groups().admit(requestContext(t), &c.nodes[1].self)
	if err == nil || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("asking to join returned %v and error %v, want an error about the removal", members, err)
	}
}

func TestTheLastNodeCannotBeRemoved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	mustSucceed(t, func() error { return c.nodes[1].RemoveMember(requestContext(t), "n2") })
	if p := finalProblem(t, func() error { return c.nodes[0].RemoveMember(requestContext(t), "n1") }); p.Code != api.Conflict {
		t.Errorf("got %v, want a conflict", p)
	}
	c.mustTake(1)
}

func TestASecondRequestCompletesAnInterruptedRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	mustSucceed(t, func() error {
		_, err := c.nodes[0].ChangeCatalog(requestContext(t), catalogfsm.Command{
			RemoveMember: &catalogfsm.RemoveMember{ID: string(c.ids[2])},
		}, false)
		return err
	})
	g, err := c.nodes[0].groups().find(2)
	if err != nil {
		t.Fatal(err)
	}
	mustSucceed(t, func() error {
		_, err := onLeader(requestContext(t), g, peers.MethodRemove, c.ids[2], g.removeMember)
		return err
	})
	if got := memberIDs(c.nodes[0]); !slices.Contains(got, "n3") {
		t.Fatalf("n3 is not in %v before its removal is complete", got)
	}
	mustSucceed(t, func() error { return c.nodes[1].RemoveMember(requestContext(t), "n3") })
	testutil.Eventually(t, "it is in no group", func() bool { return !c.knowsAddressOf(0, "n3") && !c.knowsAddressOf(1, "n3") })
	if p := finalProblem(t, func() error { return c.nodes[1].RemoveMember(requestContext(t), "n9") }); p.Code != api.NotFound {
		t.Errorf("removing an unknown node returned %v, want not-found", p)
	}

	// Another node can take its place.
	c.addNode(0)
	c.awaitVoters(0, "n1, n2, n4")
}

func TestARunningNodeCannotBeReplaced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	p := finalProblem(t, func() error { return c.nodes[0].ReplaceMember(requestContext(t), "n2") })
	if p.Code != api.Conflict || !strings.Contains(p.Detail, "n2 is a member and is responding") {
		t.Errorf("got %v, want a conflict", p)
	}
}

// startWithLostDisk starts three nodes, and restarts n3 with an empty disk but the same name and address, like
// a pod of a StatefulSet. It returns n3's new config.
func startWithLostDisk(t *testing.T) (c *testCluster, next Config) {
	t.Helper()
	c = startCluster(t, 3)
	c.mustTake(1)
	c.close(2)
	next = c.config(2)
	next.DataDir, next.Join = filepath.Join(c.dir, "empty"), c.addrs[:2]
	c.nodes[2] = c.open(next, c.listen(2))
	testutil.Eventually(t, "the node waits", func() bool { return len(c.nodes[1].Cluster().Waiting) == 1 })
	return c, next
}

func TestANodeThatLostItsDiskWaitsToBeReplaced(t *testing.T) {
	t.Parallel()
	c, next := startWithLostDisk(t)
	c.close(2)
	c.nodes[2] = c.open(next, c.listen(2)) // it can restart while it waits
	testutil.Eventually(t, "the node waits again", func() bool { return failedCheck(c.nodes[2], "member") != "" })
	if s := failedCheck(c.nodes[2], "member"); !strings.Contains(s, "rlstore cluster replace n3") {
		t.Errorf("the check says %q, want the replace command", s)
	}
	p := finalProblem(t, func() error { return c.nodes[0].AddMember(requestContext(t), "n3", "", "") })
	if !strings.Contains(p.Detail, "cluster replace n3") {
		t.Errorf("approving the node returned %v, want the replace command", p)
	}
}

func TestANodeThatLostItsDiskIsReplacedForGood(t *testing.T) {
	t.Parallel()
	c, _ := startWithLostDisk(t)
	// Two operators replace it at the same time. The slower one may be told that n3 responds again.
	replace := func(i int) error { return c.nodes[i].ReplaceMember(requestContext(t), "n3") }
	second := make(chan error, 1)
	go func() { second <- replace(1) }()
	first := finalProblem(t, func() error { return replace(0) })
	secondErr := <-second
	lostTheRace := first.Code == api.Conflict && secondErr == nil
	if first.Code != "" && !lostTheRace {
		t.Fatalf("got %v and %v, want one replacement to succeed", first, secondErr)
	}
	c.awaitReady()
	c.awaitVoters(0, "n1, n2, n3")
	if got := memberIDs(c.nodes[1]); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
		t.Errorf("the members are %v, want n1, n2 and n3", got)
	}

	c.close(2)
	c.reopen(2)
	testutil.Eventually(t, "the old disk is refused", func() bool {
		return strings.Contains(failedCheck(c.nodes[2], "member"), "was removed")
	})
	if s := c.nodes[0].groups().all[1].Voters(); slices.Contains(s, c.nodes[2].self.ID) {
		t.Errorf("the old disk votes: %q", s)
	}
}

func TestAMembershipChangeThatFailsMidwayHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n, absent := c.nodes[0], Member{ID: "n2#1", Raft: reserveAddr(t)}
	if err := n.groups().shard(1).membersLock.Acquire(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	interrupt := func(what string, change func(context.Context) error, begun func(member.ID) bool) {
		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- change(ctx) }()
		testutil.Eventually(t, "the catalog has changed", func() bool { return begun(absent.ID) })
		time.AfterFunc(100*time.Millisecond, cancel) // by then, it usually waits for shard 1
		if err := <-result; err == nil || api.AsProblem(err).Outcome != api.Unknown {
			t.Errorf("%s returned %v, want an unknown outcome", what, err)
		}
	}
	interrupt("adding", func(ctx context.Context) error { return n.addToAllGroups(ctx, absent) }, n.groups().catalog.IsMember)
	interrupt("removing", func(ctx context.Context) error { return n.RemoveMember(ctx, "n2") }, n.isRemoved)
}
