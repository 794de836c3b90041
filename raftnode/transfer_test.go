package raftnode

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// On a slow machine, an election may move the leadership again, so this only checks nodes that still lead.
func TestATransferPinsTheNewLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	preferred := c.awaitPreferredLeader(1)
	for i := range 3 {
		to := c.nodes[(preferred+1+i)%3] // the last one is the preferred one
		through := c.nodes[(preferred+i)%3]
		mustSucceed(t, func() error {
			got, err := through.Transfer(requestContext(t), 1, to.Name(), false)
			if err == nil && got != to.Name() {
				t.Fatalf("transfer to %s through %s: to %q", to.Name(), through.Name(), got)
			}
			return err
		})
		if g := to.groups().all[1]; g.serving.Load() && !g.isPinned() {
			t.Errorf("%s does not keep the leadership", to.Name())
		}
		c.mustTake(1)
	}
}

func TestBalanceMovesOnlyLeadershipsThatAreNotPinned(t *testing.T) {
	t.Parallel()
	c, _ := startWithSlowElections(t) // so that only balance moves leaderships
	away := map[uint32]*Node{}
	for shard := uint32(1); shard <= 2; shard++ {
		away[shard] = c.nodes[(c.awaitPreferredLeader(shard)+1)%3]
		mustSucceed(t, func() error {
			_, err := c.nodes[0].Transfer(requestContext(t), shard, away[shard].Name(), false)
			return err
		})
	}
	away[1].groups().all[1].pin(0)
	testutil.Eventually(t, "shard 1 is back where balance wants it", func() bool {
		at, leader := c.leader(1)
		return c.nodes[at] != away[1] && leader.groups().all[1].preferred() == leader.self.ID
	})
	if g := away[2].groups().all[2]; g.isPinned() && !g.serving.Load() {
		t.Errorf("shard 2 moved away from %s although it was pinned", away[2].Name())
	}
}

func TestTransferExplainsWhyItIsImpossible(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	refused := func(what string, err error, code api.Code) {
		t.Helper()
		if p := api.AsProblem(err); err == nil || p.Code != code || p.Outcome != api.NotApplied {
			t.Errorf("%s: %v, want %s", what, err, code)
		}
	}
	at := c.awaitPreferredLeader(1)
	leader, other := c.nodes[at], c.nodes[(at+1)%3]
	transfer := func(shard uint32, to string) error {
		return finalProblem(t, func() error { _, err := other.Transfer(requestContext(t), shard, to, false); return err })
	}
	refused("an unknown shard", transfer(3, ""), api.NotFound)
	refused("an unknown node", transfer(1, "n9"), api.InvalidRequest)
	_, err := other.Transfer(requestContext(t), 1, other.Name(), true)
	refused("through another node that must not forward", err, api.NotLeader)

	if err := leader.groups().all[1].TransferTo(t.Context(), "n9"); !errors.Is(err, replica.ErrCantLead) {
		t.Errorf("to a node that was removed meanwhile: got %v, want ErrCantLead", err)
	}

	gone := (at + 2) % 3
	id := c.nodes[gone].Name()
	c.close(gone)
	testutil.Eventually(t, "the leader notices that the node is down", func() bool {
		_, ok := leader.peers.Status(c.ids[gone])
		return !ok
	})
	refused("a node that is down", transfer(1, id), api.Conflict)
	for group := range uint32(2) {
		mustSucceed(t, func() error {
			got, err := other.Transfer(requestContext(t), group, "", false)
			if err == nil && got != leader.Name() && got != other.Name() {
				t.Errorf("a transfer to any node chose %q, want a running node", got)
			}
			return err
		})
	}
}

func TestTheOutcomeOfAnInterruptedTransferIsUnknown(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.electionTimeout = slowTimeout
	var hang atomic.Bool
	c.interceptTransfers(func() error {
		if hang.Load() {
			<-t.Context().Done()
		}
		return t.Context().Err()
	})
	c.start(3, joinAll)
	at := c.awaitPreferredLeader(1)
	leader, target := c.nodes[at], c.nodes[(at+1)%3]
	hang.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		_, err := leader.Transfer(ctx, 1, target.Name(), false)
		result <- err
	}()
	testutil.Eventually(t, "the transfer has begun", func() bool {
		return errors.Is(leader.groups().all[1].Raft.Barrier(0).Error(), raft.ErrLeadershipTransferInProgress)
	})
	cancel()
	if err := <-result; api.AsProblem(err).Outcome != api.Unknown {
		t.Errorf("got %v, want an unknown outcome", err)
	}
	if target.groups().all[1].isPinned() {
		t.Error("the target is pinned, although the transfer failed")
	}
}
