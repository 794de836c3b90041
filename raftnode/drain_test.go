package raftnode

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/replica"
)

func TestBucketsSurviveADrainAndARestartOfAllNodes(t *testing.T) {
	c := startCluster(t, 3)
	at, leader := c.leader(1)
	for range 4 {
		c.mustTake(1)
	}
	testutil.Eventually(t, "the leader is drained", func() bool { return leader.Drain(request(t)) == nil })
	for _, g := range leader.groupList() {
		if g.Leader() == leader.self.ID {
			t.Errorf("the drained node still leads %s", g)
		}
	}
	c.close(at)
	if res := c.mustTake(1); res.Limits[0].Remaining != 5 {
		t.Fatalf("after the transfer %d are left, want 5", res.Limits[0].Remaining)
	}
	for i := range c.nodes {
		c.close(i)
	}
	for i := range c.nodes {
		cfg := c.config(i) // without --bootstrap-expect and --join
		cfg.NodeID = ""
		c.nodes[i] = c.open(cfg, c.listen(i))
	}
	c.ready()
	if res := c.mustTake(1); res.Limits[0].Remaining != 4 {
		t.Fatalf("after the restart of all %d are left, want 4", res.Limits[0].Remaining)
	}
}

func TestTheLastNodeThatCanLeadDoesNotStandDown(t *testing.T) {
	c := startCluster(t, 3)
	for _, n := range c.nodes[:2] {
		testutil.Eventually(t, "a node stands down", func() bool { return n.StandDown(request(t)) == nil })
	}
	for _, n := range c.nodes[:2] {
		for _, g := range n.groupList() {
			if g.Leader() == n.self.ID {
				t.Errorf("%s leads %s after it stood down", n.NodeID(), g)
			}
		}
	}
	last := c.nodes[2]
	testutil.Eventually(t, "the last one knows that the others have stood down", func() bool {
		return !last.peers.CanLead(c.nodes[0].self.ID) && !last.peers.CanLead(c.nodes[1].self.ID)
	})
	err := last.StandDown(request(t))
	if p := api.AsProblem(err); err == nil || p.Code != api.Conflict {
		t.Fatalf("the last one stood down: %v", err)
	}
	if last.draining.Load() > 0 {
		t.Error("the last one is draining after it was refused")
	}
	c.mustTake(1)
}

// withoutTransfers is a connection that refuses to ask another node to take over a leadership.
type withoutTransfers struct{ net.Conn }

func (c withoutTransfers) Write(b []byte) (int, error) {
	if b[0] == 3 { // rpcTimeoutNow in the Raft library
		return 0, errors.New("no transfers in this test")
	}
	return c.Conn.Write(b)
}

func TestANodeDoesNotDrainForeverAfterFailedTransfers(t *testing.T) {
	c := &testCluster{t: t, dir: t.TempDir(), dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := mesh.DialTCP(ctx, addr)
		return withoutTransfers{conn}, err
	}}
	c.start(3, joinAll)
	_, leader := c.leader(1)
	ctx := request(t)
	if err := leader.Drain(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("got %v; want an error at once, because no transfer is possible", err)
	}
}

func TestADrainedNodeThatIsElectedHandsOverAgain(t *testing.T) {
	c := startCluster(t, 3)
	_, drained := c.leader(1)
	testutil.Eventually(t, "a node stands down", func() bool { return drained.StandDown(request(t)) == nil })
	term := uint64(0)
	testutil.Eventually(t, "it is elected", func() bool {
		_, leader := c.leader(1)
		g := leader.groupList()[1]
		term = g.Raft.CurrentTerm()
		return leader != drained && replica.Await(request(t), g.Raft.LeadershipTransferToServer(raft.ServerID(drained.self.ID), raft.ServerAddress(drained.cfg.RaftAdvertise))) == nil
	})
	testutil.Eventually(t, "another one leads again", func() bool {
		_, leader := c.leader(1)
		return leader != drained && leader.groupList()[1].Raft.CurrentTerm() > term+1
	})
	c.mustTake(1)
}

func TestTheOnlyNodeServesUntilItIsClosed(t *testing.T) {
	c := startCluster(t, 1)
	if err := c.nodes[0].Drain(request(t)); err != nil {
		t.Error(err)
	}
	c.mustTake(1)
}
