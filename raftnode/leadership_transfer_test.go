package raftnode

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/group"
)

func TestTheLastNodeThatCanLeadDoesNotDrain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	last := c.nodes[2]
	for _, n := range c.nodes[:2] {
		testutil.Eventually(t, "a node is drained", func() bool { return n.Drain(t.Context()) == nil })
		if slices.ContainsFunc(n.groups.All(), func(g *group.Group) bool { return g.Replica.Leader() == n.self.ID }) {
			t.Errorf("%s still leads a group", n.Name())
		}
		testutil.Eventually(t, "the last node knows", func() bool { return !last.groups.All()[0].Fitness(n.self.ID).AcceptsHandovers() })
	}
	wantRefused(t, api.Conflict, "no other healthy node", func() error { return last.Drain(t.Context()) })
	if last.isDrainedOrFull() {
		t.Error("the last node is draining after it was refused")
	}
	c.mustTake(1)
}

func TestANodeDoesNotDrainForeverAfterFailedTransfers(t *testing.T) {
	t.Parallel()
	noTransfers := intercept(transferRequest, func() error { return errors.New("no transfers in this test") })
	_, leader := startCluster(t, 3, noTransfers).leader(1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := leader.TransferLeadership(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("got %v; want an error at once, because no transfer is possible", err)
	}
}

func TestADrainedNodeThatIsElectedHandsOverAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, slowElections) // so that no transfer times out
	_, drained := c.leader(1)
	testutil.Eventually(t, "a node stands down", func() bool { return drained.Drain(t.Context()) == nil })
	term := uint64(0)
	testutil.Eventually(t, "it is elected", func() bool {
		_, leader := c.leader(1)
		g := leader.groups.All()[1]
		term = g.Replica.Term()
		return leader != drained && g.Replica.TransferTo(t.Context(), drained.self.ID) == nil
	})
	testutil.Eventually(t, "another one leads again", func() bool {
		_, leader := c.leader(1)
		return leader != drained && leader.groups.All()[1].Replica.Term() > term+1
	})
	c.mustTake(1)
}

func TestTheOnlyNodeServesUntilItIsClosed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	if err := c.nodes[0].TransferLeadership(t.Context()); err != nil {
		t.Error(err)
	}
	c.mustTake(1)
}
