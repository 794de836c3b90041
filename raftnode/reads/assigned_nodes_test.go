package reads

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestAReadTriesTheAssignedNodesInOrder(t *testing.T) {
	asIs := func(*cluster) {}
	neverGrown := func(c *cluster) {
		c.n3.cfg.CatalogMachine = catalogfsm.New()
		init := &catalogfsm.Init{ClusterID: "c", SlotMap: api.EvenSlotMap(2), Format: header.Newest}
		init.Secret = access.NewReceiptSecret(init.Format)
		c.change(catalogfsm.Command{Init: init}, c.n3)
	}
	for name, test := range map[string]struct {
		prepare func(c *cluster)
		order   assignedNodeOrder
		want    string // what n3 tries
	}{
		"the leader first":            {asIs, leaderFirst, " n3 n2 n4"},
		"the leader last":             {asIs, leaderLast, " n3 n4 n2"},
		"not a silent node":           {func(c *cluster) { c.n2.silent = true }, leaderFirst, " n3 n4"},
		"not an arriving replica":     {func(c *cluster) { c.n3.shards[1].arriving = true }, leaderFirst, " n2 n4"},
		"a leaving replica last":      {func(c *cluster) { c.n3.shards[1].leaving = true }, leaderFirst, " n2 n4 n3"},
		"no other node before growth": {neverGrown, leaderFirst, " n3"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			test.prepare(c)
			var tried string
			fail := func(id member.ID) error {
				tried += " " + string(id)
				return api.NewProblem(api.NoLeader, "%s has failed", id)
			}
			local := func(Shard) error { return fail("n3") }
			remote := func(m member.Member) error { return fail(m.ID) }
			err := c.n3.tryAssignedNodes(1, test.order, local, remote)
			testutil.Equal(t, "the nodes that were tried", tried, test.want)
			wantProblem(t, err, api.NoLeader, tried[len(tried)-2:]+" has failed")
		})
	}
}

func TestPolicyMemoryCountsEachShardOnceAndLeavesOutThoseThatAreGone(t *testing.T) {
	c := newCluster(t)
	c.fill(1, 10)
	c.fill(2, 20)
	memoryOf := func(shard uint32) int { return c.n2.shards[shard].machine.PolicyMemory()["p"] }
	first, second := memoryOf(1), memoryOf(2)
	if first == 0 || second == 0 {
		t.Fatalf("the shards have %d and %d bytes", first, second)
	}
	for _, n := range c.nodes {
		testutil.Equal(t, "the memory of both shards", n.PolicyMemory(t.Context())["p"], first+second)
	}

	delete(c.n4.shards, 2)
	c.breakNodes(c.n2, c.n3)
	testutil.Equal(t, "the memory of the first shard", c.n1.PolicyMemory(t.Context())["p"], first)
}
