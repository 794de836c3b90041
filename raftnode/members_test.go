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
	"github.com/rlstore/rlstore/raftnode/replica"
)

// request returns the context of one request. Its timeout suits a slow machine.
func request(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// memberIDs returns the members of the cluster as far as n knows.
func memberIDs(n *Node) (ids []string) {
	for _, m := range n.Cluster().Nodes {
		ids = append(ids, m.ID)
	}
	return ids
}

// knows reports whether node i has the addresses of a node, in memory or on disk.
func (c *testCluster) knows(i int, name string) bool {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.config(i).DataDir, "node.json"))
	if err != nil {
		c.t.Fatal(err)
	}
	inMemory := slices.ContainsFunc(c.nodes[i].peers.Members(), func(m Member) bool { return m.ID.String() == name })
	_, members, _ := strings.Cut(string(b), `"members"`)
	members, _, _ = strings.Cut(members, "]") // without those of the plan
	return inMemory || strings.Contains(members, `"`+name+`#`)
}

// refusal repeats f while its error is retryable, and returns the last error.
func refusal(t *testing.T, f func() error) (p *api.Problem) {
	t.Helper()
	testutil.Eventually(t, "a final answer", func() bool {
		p = &api.Problem{}
		err := f()
		if err != nil {
			p = api.AsProblem(err)
		}
		return err == nil || !p.Retryable
	})
	return p
}

// failing returns why a check of n fails, or "".
func failing(n *Node, name string) string {
	for _, check := range n.Ready() {
		if check.Name == name && !check.OK {
			return check.Detail
		}
	}
	return ""
}

func TestARemovedNodeStaysRemoved(t *testing.T) {
	c := startCluster(t, 3)
	at, leader := c.leader(1)
	c.mustTake(1)
	// The hardest case: the leader removes itself.
	id, name := leader.self.ID, leader.NodeID()
	insist(t, func() error { return leader.RemoveMember(request(t), name) })
	if !leader.RemovalStarted() {
		t.Error("a removed node counts as a member")
	}
	rest := []int{(at + 1) % 3, (at + 2) % 3}
	testutil.Eventually(t, "every node knows", func() bool {
		for _, i := range rest {
			if slices.Contains(memberIDs(c.nodes[i]), name) || c.knows(i, name) {
				return false
			}
			for _, g := range c.nodes[i].groupList() {
				if g.IsMember(id) || g.Leader() == id || g.Leader() == "" {
					return false
				}
			}
		}
		return failing(leader, "member") != ""
	})
	if s := failing(leader, "member"); !strings.Contains(s, "was removed") || !strings.Contains(s, "empty data directory") {
		t.Errorf("its check says %q", s)
	}
	testutil.Eventually(t, "the removed node knows the new leader", func() bool {
		m, _, known := leader.Shards.Leader(1)
		_, next := c.leader(1)
		return known && m.ID == next.self.ID
	})
	if leader.CatalogCurrent() {
		t.Error("the catalog of a removed node counts as current")
	}
	c.mustTake(1)
	insist(t, func() error { return c.nodes[rest[0]].RemoveMember(request(t), name) }) // again
	if _, err := c.nodes[rest[0]].groupList().admit(request(t), &Member{ID: id, Raft: c.addrs[at]}); err == nil {
		for _, g := range c.nodes[rest[0]].groupList() {
			if g.IsMember(id) {
				t.Errorf("it was added to %s again", g)
			}
		}
	}
	testutil.Eventually(t, "the removed node asks for no vote", func() bool {
		for _, g := range leader.groupList() {
			if g.Raft.ReloadableConfig().HeartbeatTimeout != replica.Never {
				return false
			}
		}
		return true
	})

	c.close(at)
	cfg := c.config(at)
	cfg.Join, cfg.Listener = c.addrs, c.listen(at)
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "was removed from its cluster") {
		t.Errorf("started again, it said %v", err)
	}
}

func TestANodeThatWasRemovedWhileItWasDownCannotComeBack(t *testing.T) {
	c := startCluster(t, 3)
	c.close(2)
	testutil.Eventually(t, "the others notice", func() bool {
		_, one := c.nodes[0].peers.Status(c.ids[2])
		_, two := c.nodes[1].peers.Status(c.ids[2])
		return !one && !two
	})
	p := refusal(t, func() error { return c.nodes[0].RemoveMember(request(t), "n2") })
	if p.Code != api.Conflict || !strings.Contains(p.Detail, "n3") {
		t.Fatalf("removing n2 while n3 is down: %v", p)
	}
	if c.nodes[0].isRemoved(c.ids[1]) {
		t.Fatal("n2 is marked as removed after the refusal")
	}
	insist(t, func() error { return c.nodes[0].RemoveMember(request(t), "n3") })
	c.nodes[2] = c.open(c.config(2), c.listen(2))
	testutil.Eventually(t, "the node says that it was removed", func() bool { return failing(c.nodes[2], "member") != "" })
	for _, i := range []int{0, 1} {
		if got := memberIDs(c.nodes[i]); !slices.Equal(got, []string{"n1", "n2"}) {
			t.Errorf("n%d lists %v", i+1, got)
		}
		testutil.Eventually(t, "its address is forgotten", func() bool { return !c.knows(i, "n3") })
	}
	c.close(2)

	// With an empty directory, it is a new node.
	cfg := c.config(2)
	cfg.DataDir, cfg.Join = t.TempDir(), c.addrs[:2]
	c.nodes[2] = c.open(cfg, c.listen(2))
	c.ready()
	insist(t, func() error { return c.nodes[1].RemoveMember(request(t), "n3") })
	c.close(2)

	// The last node can't be removed.
	insist(t, func() error { return c.nodes[1].RemoveMember(request(t), "n2") })
	if p := refusal(t, func() error { return c.nodes[0].RemoveMember(request(t), "n1") }); p.Code != api.Conflict {
		t.Errorf("the last node: %v", p)
	}
	c.mustTake(1)
}

func TestASecondRequestCompletesAnInterruptedRemoval(t *testing.T) {
	c := startCluster(t, 3)
	insist(t, func() error {
		_, err := c.nodes[0].ChangeCatalog(request(t), catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: string(c.ids[2])}}, false)
		return err
	})
	g, err := c.nodes[0].groupList().find(2)
	if err != nil {
		t.Fatal(err)
	}
	insist(t, func() error {
		_, err := onLeader(request(t), g, false, methodRemove, c.ids[2], g.removeMember)
		return err
	})
	if got := memberIDs(c.nodes[0]); !slices.Contains(got, "n3") {
		t.Fatalf("n3 is not in %v before its removal is complete", got)
	}
	insist(t, func() error { return c.nodes[1].RemoveMember(request(t), "n3") })
	testutil.Eventually(t, "it is in no group", func() bool { return !c.knows(0, "n3") && !c.knows(1, "n3") })
	if p := refusal(t, func() error { return c.nodes[1].RemoveMember(request(t), "n9") }); p.Code != api.NotFound {
		t.Errorf("an unknown node: %v", p)
	}

	// Another node can take its place.
	l := c.listen(3)
	cfg := c.config(3)
	cfg.Join = c.addrs[:1]
	c.nodes = append(c.nodes, c.open(cfg, l))
	testutil.Eventually(t, "the new node votes in every group", func() bool {
		for _, g := range c.nodes[0].groupList() {
			if joinNames(g.Voters()) != "n1, n2, n4" {
				return false
			}
		}
		return true
	})
}

func TestAddMemberChecksTheNode(t *testing.T) {
	c := startCluster(t, 2)
	refused := func(what string, m api.MemberRequest, code api.Code, says string) {
		t.Helper()
		p := refusal(t, func() error { return c.nodes[0].AddMember(request(t), m.ID, m.Raft, m.HTTP) })
		if p.Code != code || !strings.Contains(p.Detail, says) {
			t.Errorf("%s: %v, want %s and %q", what, p, code, says)
		}
	}
	l := c.listen(2) // the node does not run yet
	want := api.MemberRequest{ID: "n3", Raft: c.addrs[2], HTTP: c.config(2).HTTPAdvertise}
	refused("a node that does not answer", want, api.Conflict, "no node responds")

	added := make(chan error, 1) // the request may come before the node
	second := c.nodes[1]
	go func() { added <- second.AddMember(request(t), want.ID, want.Raft, want.HTTP) }()
	cfg := c.config(2)
	cfg.Join = c.addrs[:1]
	c.nodes = append(c.nodes, c.open(cfg, l))
	if err := <-added; err != nil && !api.AsProblem(err).Retryable {
		t.Fatal(err)
	}
	insist(t, func() error { return second.AddMember(request(t), want.ID, want.Raft, want.HTTP) })
	for _, g := range c.nodes[1].groupList() {
		testutil.Eventually(t, "the node is in every group", func() bool { _, ok := g.memberNamed("n3"); return ok })
	}
	if got := memberIDs(c.nodes[1]); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
		t.Errorf("the members are %v", got)
	}
	testutil.Eventually(t, "the others have saved its addresses", func() bool {
		added := c.nodes[2].self
		return slices.Contains(c.nodes[0].identity.Get().Members, added) && slices.Contains(c.nodes[1].identity.Get().Members, added)
	})
	refused("under another id", api.MemberRequest{ID: "n9", Raft: want.Raft, HTTP: want.HTTP}, api.InvalidRequest, "is n3 with raft")
	refused("under another URL", api.MemberRequest{ID: "n3", Raft: want.Raft, HTTP: "http://h:1"}, api.InvalidRequest, "is n3 with raft")
	refused("as itself, elsewhere", api.MemberRequest{ID: "n1", Raft: want.Raft, HTTP: want.HTTP}, api.InvalidRequest, "not n1")

	other := startCluster(t, 1)
	foreign := other.nodes[0].self.Request()
	foreign.ID = "n4"
	refused("of another cluster", foreign, api.Conflict, "is in another cluster")

	insist(t, func() error { return c.nodes[0].RemoveMember(request(t), "n3") })
	refused("that was removed", want, api.Conflict, "was removed")
}

func TestANodeWaitsUntilItIsApproved(t *testing.T) {
	c := startCluster(t, 1)
	join := func(i int) {
		t.Helper()
		l, cfg := c.listen(i), c.config(i)
		cfg.Join = c.addrs[:1]
		c.nodes = append(c.nodes, c.open(cfg, l))
	}
	c.close(0)
	c.manual = true
	c.nodes[0] = c.open(c.config(0), c.listen(0))
	c.ready() // a member needs no approval
	join(1)
	join(2)
	waits := func(at int, id string) func() bool {
		return func() bool {
			return slices.ContainsFunc(c.nodes[at].Cluster().Waiting, func(m api.MemberRequest) bool { return m.ID == id })
		}
	}
	testutil.Eventually(t, "both wait", func() bool { return waits(0, "n2")() && waits(0, "n3")() && waits(1, "n2")() && waits(2, "n3")() })
	insist(t, func() error { return c.nodes[0].AddMember(request(t), "n2", "", "") })
	c.close(1) // perhaps before it has its vote
	c.nodes[1] = c.open(c.config(1), c.listen(1))
	testutil.Eventually(t, "n2 votes", func() bool {
		for _, g := range c.nodes[0].groupList() {
			if joinNames(g.Voters()) != "n1, n2" {
				return false
			}
		}
		return true
	})

	// Any node can approve another one, even if it has joined later.
	insist(t, func() error { return c.nodes[1].AddMember(request(t), "n3", "", "") })
	c.ready()
	if waits(0, "n3")() || waits(2, "n3")() {
		t.Error("n3 is a member, but is still listed as waiting")
	}
	p := refusal(t, func() error { return c.nodes[0].AddMember(request(t), "n4", "", "") })
	if p.Code != api.Conflict || !strings.Contains(p.Detail, "no node n4 is waiting") {
		t.Errorf("an unknown node: %v", p)
	}
}

// A node loses its disk, and starts again with the same name and address, as a pod of a StatefulSet
// does.
func TestANodeThatLostItsDiskIsReplaced(t *testing.T) {
	c := startCluster(t, 3)
	lost := c.config(2)
	c.mustTake(1)
	p := refusal(t, func() error { return c.nodes[0].ReplaceMember(request(t), "n3") })
	if p.Code != api.Conflict || !strings.Contains(p.Detail, "n3 is a member and responds") {
		t.Errorf("while it runs: %v", p)
	}
	c.close(2)
	next := lost
	next.DataDir, next.Join = t.TempDir(), c.addrs[:2]
	c.nodes[2] = c.open(next, c.listen(2))
	testutil.Eventually(t, "the node waits", func() bool { return len(c.nodes[1].Cluster().Waiting) == 1 })
	c.close(2)
	c.nodes[2] = c.open(next, c.listen(2)) // it can restart while it waits
	testutil.Eventually(t, "the node waits again", func() bool { return failing(c.nodes[2], "member") != "" })
	if s := failing(c.nodes[2], "member"); !strings.Contains(s, "rlstore cluster replace n3") {
		t.Errorf("the node says %q", s)
	}
	if p := refusal(t, func() error { return c.nodes[0].AddMember(request(t), "n3", "", "") }); !strings.Contains(p.Detail, "cluster replace n3") {
		t.Errorf("approving it says %v", p)
	}
	// Two people do it at the same time.
	second := make(chan error)
	go func() { second <- c.nodes[1].ReplaceMember(request(t), "n3") }()
	insist(t, func() error { return c.nodes[0].ReplaceMember(request(t), "n3") })
	<-second // it may say that n3 responds again
	c.ready()
	testutil.Eventually(t, "it votes", func() bool {
		for _, g := range c.nodes[0].groupList() {
			if joinNames(g.Voters()) != "n1, n2, n3" {
				return false
			}
		}
		return true
	})
	if got := memberIDs(c.nodes[1]); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
		t.Errorf("the members are %v", got)
	}

	// The old disk reappears.
	c.close(2)
	c.nodes[2] = c.open(lost, c.listen(2))
	testutil.Eventually(t, "the old disk is refused", func() bool { return strings.Contains(failing(c.nodes[2], "member"), "was removed") })
	if s := c.nodes[0].groupList()[1].Voters(); slices.Contains(s, c.nodes[2].self.ID) {
		t.Errorf("the old disk votes: %q", s)
	}
}
