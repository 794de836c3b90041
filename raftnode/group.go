package raftnode

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// group extends a replica with what the catalog and the shards have in common: finding the leader, moving the
// leadership, and changing the members.
type group struct {
	*replica.Replica
	state *nodeState

	serving     atomic.Bool               // this node is the leader and is serving
	pinnedUntil atomic.Pointer[time.Time] // balance leaves the leadership alone until then
	repair      *repair                   // nil unless the group's files were damaged
	// membersLock is a cancelable mutex. The leader holds it while it checks and changes the members.
	membersLock    *semaphore.Weighted
	deadLeaderTerm atomic.Uint64 // the last term in which the leader's process exited
}

// beginServing marks this node as the serving leader until end is called.
func (g *group) beginServing() (end func()) {
	g.pin(newLeaderPinTime)
	g.serving.Store(true)
	return func() { g.serving.Store(false) }
}

// groupLabel returns the value of the "shard" attribute in log lines.
func groupLabel(id uint32) string {
	if id == catalogID {
		return "catalog"
	}
	return strconv.Itoa(int(id))
}

// status returns the state of this node's replica.
func (g *group) status() peers.Replica {
	serving := g.serving.Load() // first, so that command includes the entries of earlier leaders
	_, command := g.Machine.Last()
	commit := g.Committed()
	return peers.Replica{
		Group: g.ID, Term: g.Raft.CurrentTerm(), Leader: g.Leader(),
		Commit: commit, Applied: min(g.Raft.AppliedIndex(), commit),
		Command: command, Serving: serving,
		Lost: g.repair.isLost(), Repairing: g.repair.inProgress(),
	}
}

// Propose marks an entry with the cluster's format and hands it to Raft.
func (g *group) Propose(entry []byte) raft.ApplyFuture {
	header.SetFormat(entry, g.state.activeFormat())
	return g.Raft.Apply(entry, replica.EnqueueTimeout)
}

// awaitCommit waits for a proposed entry. Its error says whether the entry may have been applied.
func (g *group) awaitCommit(ctx context.Context, f raft.Future) error {
	if err := replica.Await(ctx, f); err != nil {
		return replica.ProblemFor(g.ID, err)
	}
	return nil
}
