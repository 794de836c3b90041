package raftnode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/replica"
)

func TestBalanceMovesOnlyLeadershipsThatNoOperatorHasChosen(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, slowElections) // so that only balancing moves leaderships
	chosen := c.nodes[0]
	c.mustTransfer(2, "n1")
	testutil.Must(t, c.awaitPreferredLeader(1).groups.Shard(1).Replica.TransferTo(t.Context(), chosen.self.ID))
	c.awaitPreferredLeader(1)       // it is back
	for range chosen.groups.All() { // each call moves at most one
		chosen.groups.BalanceLeaders(t.Context())
	}
	if !chosen.groups.Shard(2).Serving() {
		t.Error("shard 2 has moved away from the node that was chosen")
	}
}

func TestTransferExplainsWhyItIsImpossible(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	leader, follower, gone := c.awaitPreferredLeader(1), c.nodes[0], c.nodes[2].self.ID
	transfer := func(shard uint32, to string) func() error {
		return func() error { _, err := follower.Transfer(t.Context(), shard, to); return err }
	}
	wantRefused(t, api.NotFound, "there is no shard 3", transfer(3, ""))
	wantRefused(t, api.InvalidRequest, "n9 is not in shard 1", transfer(1, "n9"))
	testutil.Must(t, leader.CheckLeader(1))
	if err := follower.CheckLeader(1); api.AsProblem(err).Code != api.NotLeader {
		t.Errorf("CheckLeader on a follower: got %v, want not-leader", err)
	}
	if err := leader.groups.Shard(1).Replica.TransferTo(t.Context(), "n9"); !errors.Is(err, replica.ErrCantLead) {
		t.Errorf("to a node that was removed meanwhile: got %v, want ErrCantLead", err)
	}

	c.close(2)
	testutil.Eventually(t, "the leader notices it", func() bool { _, up := leader.peers.Status(gone); return !up })
	wantRefused(t, api.Conflict, "n3 is not responding", transfer(1, "n3"))
	mustSucceed(t, transfer(1, "")) // it chooses a node that is up
}

func TestTheOutcomeOfAnInterruptedTransferIsUnknown(t *testing.T) {
	t.Parallel()
	var armed atomic.Bool
	ctx, cancel := context.WithCancel(t.Context())
	c := startCluster(t, 3, slowElections, intercept(transferRequest, func() error {
		if armed.Load() {
			cancel()
			<-t.Context().Done()
		}
		return nil
	}))
	for shard := range uint32(3) { // so that there is no other transfer
		testutil.Eventually(t, "the preferred node leads", c.nodes[shard].groups.All()[shard].Serving)
	}
	leader := c.awaitPreferredLeader(1)
	armed.Store(true)
	if _, err := leader.Transfer(ctx, 1, "n1"); err == nil || api.AsProblem(err).Outcome != api.Unknown {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}

// The clock of n1 is 18 days ahead.
func TestALeaderWithAWrongClockDoesNotChangeTheTimeOfDay(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(cfg *Config) {
		if cfg.Name == "n1" {
			cfg.WallClock = func() int64 { return clustertime.WallClock() + int64(18*24*time.Hour) }
		}
	})
	for _, leader := range []string{"n1", "n2"} {
		c.mustTransfer(1, leader)
		c.mustTake(1) // after the new leader has checked the time
		for _, n := range c.nodes {
			testutil.Eventually(t, "the shard has the time of the majority", func() bool {
				s := n.groups.Shard(1).Machine.Stats()
				off := time.Duration(int64(s.Timestamp) + s.WallOffset - time.Now().UnixNano())
				return off.Abs() < time.Hour
			})
		}
	}
}

// If the leader's disk is slow, the followers store an entry first, and the library counts it as committed.
// No node may apply or confirm the entry until the leader has stored it, too.
func TestAnEntryIsNotDoneWhileOnlyOneDiskHasIt(t *testing.T) {
	t.Parallel()
	var held sync.RWMutex
	slowDisk := hookedDisk{beforeStore: func() error { held.RLock(); defer held.RUnlock(); return nil }}
	c := startCluster(t, 3, slowElections, func(cfg *Config) {
		if cfg.Name != "n1" { // n2 is the preferred leader
			slowDisk.use(cfg)
		}
	})
	n := c.awaitPreferredLeader(1)
	leader := n.groups.Shard(1).Replica
	c.mustTake(1)

	held.Lock()
	release := sync.OnceFunc(held.Unlock)
	defer release() // otherwise, a failure would block the cleanup
	first := leader.LastIndex() + 1
	result := submit(n, wire.Op{Kind: wire.Take, Cost: 1, Key: keyOf(n, 1)})
	testutil.Eventually(t, "the library counts it as committed", func() bool { return leader.Dispatched() >= first })
	// The next entry would carry the new commit index to the followers.
	second := leader.LastIndex() + 1
	timestamp, _ := leader.LastCommand()
	leader.Propose(fsm.EncodeTick(timestamp))
	for _, n := range c.nodes[:2] {
		r := n.groups.Shard(1).Replica
		testutil.Eventually(t, "the node has the next entry", func() bool { return r.LastIndex() >= second })
		if _, applied := r.LastCommand(); applied >= first {
			t.Errorf("a node has applied entry %d, although the leader might lose %d", applied, first)
		}
		if r != leader && r.Committed() >= first {
			t.Errorf("a follower knows entry %d as committed, although the leader might lose %d", r.Committed(), first)
		}
	}
	if len(result) > 0 {
		t.Error("the take returned before the leader stored it")
	}

	release()
	testutil.Must(t, <-result)
	for _, n := range c.nodes {
		testutil.Eventually(t, "every node has applied it", func() bool {
			_, applied := n.groups.Shard(1).Replica.LastCommand()
			return applied >= second
		})
	}
}
