package raftnode

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
)

func TestAddMemberChecksTheNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	refused := func(what string, m api.MemberRequest, code api.Code, says string) {
		t.Helper()
		p := finalProblem(t, func() error { return c.nodes[0].AddMember(requestContext(t), m.ID, m.Raft, m.HTTP) })
		if p.Code != code || !strings.Contains(p.Detail, says) {
			t.Errorf("%s: %v, want %s and %q", what, p, code, says)
		}
	}
	l := c.listen(2) // the node does not run yet
	want := api.MemberRequest{ID: "n3", Raft: c.addrs[2], HTTP: c.config(2).HTTPAdvertise}
	refused("a node that does not answer", want, api.Conflict, "no response from")

	added := make(chan error, 1) // the request may come before the node
	second := c.nodes[1]
	go func() { added <- second.AddMember(requestContext(t), want.ID, want.Raft, want.HTTP) }()
	cfg := c.config(2)
	cfg.Join = c.addrs[:1]
	c.nodes = append(c.nodes, c.open(cfg, l))
	if err := <-added; err != nil && !api.AsProblem(err).Retryable {
		t.Fatal(err)
	}
	mustSucceed(t, func() error { return second.AddMember(requestContext(t), want.ID, want.Raft, want.HTTP) })
	for _, g := range c.nodes[1].groups().all {
		testutil.Eventually(t, "the node is in every group", func() bool { _, ok := g.memberNamed("n3"); return ok })
	}
	if got := memberIDs(c.nodes[1]); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
		t.Errorf("the members are %v, want n1, n2 and n3", got)
	}
	testutil.Eventually(t, "the others have saved its addresses", func() bool {
		added := c.nodes[2].self
		return slices.Contains(c.nodes[0].identity.Get().Members, added) && slices.Contains(c.nodes[1].identity.Get().Members, added)
	})
	refused("a wrong id", api.MemberRequest{ID: "n9", Raft: want.Raft, HTTP: want.HTTP}, api.InvalidRequest, "is n3, not n9")
	refused("a wrong URL", api.MemberRequest{ID: "n3", Raft: want.Raft, HTTP: "http://h:1"},
		api.InvalidRequest, "URL of n3 is "+want.HTTP+", not http://h:1")
	refused("the id of the receiving node", api.MemberRequest{ID: "n1", Raft: want.Raft, HTTP: want.HTTP}, api.InvalidRequest, "not n1")

	web := httptest.NewServer(nil)
	defer web.Close()
	refused("an HTTP port", api.MemberRequest{ID: "n4", Raft: web.Listener.Addr().String(), HTTP: web.URL}, api.Conflict, "wrong port")

	other := startCluster(t, 1)
	foreign := other.nodes[0].self.Request()
	foreign.ID = "n4"
	refused("a node of another cluster", foreign, api.Conflict, "is in another cluster")

	mustSucceed(t, func() error { return c.nodes[0].RemoveMember(requestContext(t), "n3") })
	refused("a removed node", want, api.Conflict, "was removed")
}

func TestANodeWaitsUntilItIsApproved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	c.close(0)
	c.needApproval = true
	c.reopen(0)
	c.awaitReady() // a member needs no approval
	c.addNode(0)
	c.addNode(0)
	listsAsWaiting := func(at int, id string) bool {
		return slices.ContainsFunc(c.nodes[at].Cluster().Waiting, func(m api.MemberRequest) bool { return m.ID == id })
	}
	testutil.Eventually(t, "both wait", func() bool {
		return listsAsWaiting(0, "n2") && listsAsWaiting(0, "n3") && listsAsWaiting(1, "n2") && listsAsWaiting(2, "n3")
	})
	p := finalProblem(t, func() error { return c.nodes[0].AddMember(requestContext(t), "n9", "", "") })
	if want := "no node n9 is waiting to join, only n2, n3"; p.Code != api.Conflict || p.Detail != want {
		t.Errorf("approving an unknown node returned %v, want a conflict that says %q", p, want)
	}
	mustSucceed(t, func() error { return c.nodes[0].AddMember(requestContext(t), "n2", "", "") })
	c.close(1) // perhaps before it has its vote
	c.reopen(1)
	c.awaitVoters(0, "n1, n2")

	// Any node can approve another one, even if it has joined later.
	mustSucceed(t, func() error { return c.nodes[1].AddMember(requestContext(t), "n3", "", "") })
	c.awaitReady()
	if listsAsWaiting(0, "n3") || listsAsWaiting(2, "n3") {
		t.Error("n3 is a member, but is still listed as waiting")
	}
}
