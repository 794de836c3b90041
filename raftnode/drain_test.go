package raftnode

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/replica"
)

func TestBucketsSurviveADrainAndARestartOfAllNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	at, leader := c.leader(1)
	for range 4 {
		c.mustTake(1)
	}
	testutil.Eventually(t, "the leader is drained", func() bool { return leader.HandOver(requestContext(t)) == nil })
	for _, g := range leader.groups().all {
		if g.Leader() == leader.self.ID {
			t.Errorf("the drained node still leads %s", g)
		}
	}
	c.close(at)
	if res := c.mustTake(1); res.Limits[0].Remaining != 5 {
		t.Fatalf("after the transfer, %d tokens are left, want 5", res.Limits[0].Remaining)
	}
	c.closeAll()
	for i := range c.nodes {
		cfg := c.config(i) // without --bootstrap-expect and --join
		cfg.Name = ""
		c.nodes[i] = c.open(cfg, c.listen(i))
	}
	c.awaitReady()
	if res := c.mustTake(1); res.Limits[0].Remaining != 4 {
		t.Fatalf("after restarting all nodes, %d tokens are left, want 4", res.Limits[0].Remaining)
	}
}

func TestTheLastNodeThatCanLeadDoesNotDrain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	for _, n := range c.nodes[:2] {
		testutil.Eventually(t, "a node stands down", func() bool { return n.Drain(requestContext(t)) == nil })
	}
	for _, n := range c.nodes[:2] {
		for _, g := range n.groups().all {
			if g.Leader() == n.self.ID {
				t.Errorf("%s leads %s after it stood down", n.Name(), g)
			}
		}
	}
	last := c.nodes[2]
	testutil.Eventually(t, "the last node knows that the others have stood down", func() bool {
		return !last.peers.CanLead(c.nodes[0].self.ID) && !last.peers.CanLead(c.nodes[1].self.ID)
	})
	err := last.Drain(requestContext(t))
	if p := api.AsProblem(err); err == nil || p.Code != api.Conflict {
		t.Fatalf("Drain on the last node returned %v, want a conflict", err)
	}
	if last.draining.Load() > 0 {
		t.Error("the last node is draining after it was refused")
	}
	c.mustTake(1)
}

func TestANodeDoesNotDrainForeverAfterFailedTransfers(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.interceptTransfers(func() error { return errors.New("no transfers in this test") })
	c.start(3, joinAll)
	_, leader := c.leader(1)
	ctx := requestContext(t)
	if err := leader.HandOver(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("got %v; want an error at once, because no transfer is possible", err)
	}
}

func TestADrainedNodeThatIsElectedHandsOverAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	_, drained := c.leader(1)
	testutil.Eventually(t, "a node stands down", func() bool { return drained.Drain(requestContext(t)) == nil })
	term := uint64(0)
	testutil.Eventually(t, "it is elected", func() bool {
		_, leader := c.leader(1)
		g := leader.groups().all[1]
		term = g.Raft.CurrentTerm()
		id, addr := raft.ServerID(drained.self.ID), raft.ServerAddress(drained.cfg.RaftAdvertise)
		return leader != drained && replica.Await(requestContext(t), g.Raft.LeadershipTransferToServer(id, addr)) == nil
	})
	testutil.Eventually(t, "another one leads again", func() bool {
		_, leader := c.leader(1)
		return leader != drained && leader.groups().all[1].Raft.CurrentTerm() > term+1
	})
	c.mustTake(1)
}

func TestTheOnlyNodeServesUntilItIsClosed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	if err := c.nodes[0].HandOver(requestContext(t)); err != nil {
		t.Error(err)
	}
	c.mustTake(1)
}
