package raftnode

import (
	"net"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAddMemberChecksTheNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, needsApproval)
	const url = "http://127.0.0.1:1"
	add := func(name, raftAddr, httpURL string) func() error {
		return func() error { return c.nodes[0].AddMember(t.Context(), name, raftAddr, httpURL) }
	}
	addThird := add("n3", c.addrs[2], url)
	l, err := net.Listen("tcp", c.addrs[2]) // the node does not run yet
	testutil.Must(t, err)
	wantRefused(t, api.Conflict, "can't add the node at "+c.addrs[2], addThird)

	first, added := c.nodes[0], make(chan error, 1) // the request may come before the node
	go func() { added <- first.AddMember(t.Context(), "n3", c.addrs[2], url) }()
	third := c.open(2, joining(c.addrs[0]), func(cfg *Config) { cfg.Listener = l })
	if err := <-added; err != nil && !api.AsProblem(err).Retryable {
		t.Fatal(err)
	}
	mustSucceed(t, addThird)
	testutil.Eventually(t, "another node has saved its addresses", func() bool {
		return slices.Contains(c.nodes[1].nodeFile.Get().Members, third.self)
	})
	mismatch := "it is n3 at " + c.addrs[2] + " and " + url
	wantRefused(t, api.InvalidRequest, mismatch, add("n9", c.addrs[2], url))
	wantRefused(t, api.InvalidRequest, mismatch, add("n1", c.addrs[2], url))
	wantRefused(t, api.InvalidRequest, mismatch, add("n3", c.addrs[2], "http://h:1"))

	web := httptest.NewServer(nil)
	defer web.Close()
	wantRefused(t, api.Conflict, "wrong port", add("n4", web.Listener.Addr().String(), url))
	wantRefused(t, api.Conflict, "belongs to another cluster", add("n4", startCluster(t, 1).addrs[0], url))

	c.mustRemove(0, "n3")
	wantRefused(t, api.Conflict, "was removed", addThird)
	wantRefused(t, api.Conflict, "was removed", func() error {
		_, err := first.handleJoin(t.Context(), third.self)
		return err
	})
}

func TestANodeWaitsUntilItIsApproved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, needsApproval)
	c.open(1, joining(c.addrs[0]))
	c.open(2, joining(c.addrs[0]))
	listsAsWaiting := func(at int, id string) bool {
		return slices.ContainsFunc(c.nodes[at].Cluster().Waiting, func(m api.MemberRequest) bool { return m.ID == id })
	}
	testutil.Eventually(t, "both wait", func() bool {
		return listsAsWaiting(0, "n2") && listsAsWaiting(0, "n3") && listsAsWaiting(1, "n2") && listsAsWaiting(2, "n3")
	})
	wantRefused(t, api.Conflict, "no node n9 is waiting to join",
		func() error { return c.nodes[0].AddMember(t.Context(), "n9", "", "") })
	mustSucceed(t, func() error { return c.nodes[0].AddMember(t.Context(), "n2", "", "") })
	c.close(1) // perhaps before it has its vote
	c.open(1)
	c.awaitVoters(0, "n1, n2")
	mustSucceed(t, func() error { return c.nodes[0].AddMember(t.Context(), "n2", "", "") }) // it is safe to repeat

	// Any node can approve another one, even if it has joined later.
	mustSucceed(t, func() error { return c.nodes[1].AddMember(t.Context(), "n3", "", "") })
	c.awaitReady()
	if listsAsWaiting(0, "n3") || listsAsWaiting(2, "n3") {
		t.Error("n3 is a member, but is still listed as waiting")
	}
}

// Otherwise a stranger could get in under the ID of the node that the operator expects.
func TestNobodyIsApprovedIfTwoWaitingNodesHaveTheSameName(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, needsApproval)
	c.open(1, joining(c.addrs[0]))
	c.open(2, joining(c.addrs[0]), func(cfg *Config) { cfg.Name = "n2" })
	first := c.nodes[0]
	testutil.Eventually(t, "both wait", func() bool { return len(first.joinersNamed("n2")) == 2 })
	wantRefused(t, api.Conflict, "several nodes with the id n2",
		func() error { return first.AddMember(t.Context(), "n2", "", "") })
}

// A node can ask to join although nobody can connect to it, for example with a wrong --raft-advertise.
func TestAnUnreachableNodeIsNotApproved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, needsApproval)
	const wrong = "127.0.0.1:1"
	c.open(1, joining(c.addrs[0]), func(cfg *Config) { cfg.RaftAdvertise = wrong })
	first := c.nodes[0]
	testutil.Eventually(t, "n2 waits", func() bool { return len(first.Cluster().Waiting) == 1 })
	wantRefused(t, api.Conflict, "can't add the node at "+wrong,
		func() error { return first.AddMember(t.Context(), "n2", "", "") })
	testutil.Equal(t, "the number of members", len(first.Cluster().Nodes), 1)
}

func TestAnUnreachableNodeReplacesNobody(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	first, old := c.nodes[0], c.nodes[2].self.ID
	c.close(2)
	const wrong = "127.0.0.1:1"
	c.open(2, inDir(c.dataDir(3)), joining(c.addrs[0]), func(cfg *Config) { cfg.RaftAdvertise = wrong })
	testutil.Eventually(t, "the new n3 waits", func() bool { return len(first.Cluster().Waiting) == 1 })
	wantRefused(t, api.Conflict, "can't add the node at "+wrong, func() error {
		return first.ReplaceMember(t.Context(), "n3")
	})
	if first.removalBegun(old) {
		t.Error("the old n3 was removed")
	}
}
