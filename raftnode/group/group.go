package group

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// CatalogID is the id of the catalog's group.
const CatalogID = 0

// Group is what the catalog and the shards have in common.
type Group struct {
	*replica.Replica
	identity *disk.IdentityFile
	peers    *peers.Tracker
	view     func() *catalogfsm.View // returns this node's copy of the catalog
	format   func() uint8            // see Config.ActiveFormat
	ledBy    func(member.ID) int     // returns how many groups a node leads

	serving     atomic.Bool               // see Serving
	repairing   atomic.Bool               // the group's files were damaged, and this node has yet to get its vote back
	pinnedUntil atomic.Pointer[time.Time] // Balance leaves the leadership alone until then
	// membersLock is a cancelable mutex. The leader holds it while it checks and changes the members.
	membersLock *semaphore.Weighted
}

// Serving reports whether this node is the leader, and has applied all entries of earlier leaders.
func (g *Group) Serving() bool { return g.serving.Load() }

// beginServing marks this node as the serving leader until end is called.
func (g *Group) beginServing() (end func()) {
	g.pin(newLeaderPinTime)
	g.serving.Store(true)
	return func() { g.serving.Store(false) }
}

// Label returns the value of the "shard" attribute in log lines.
func Label(id uint32) string {
	if id == CatalogID {
		return "catalog"
	}
	return strconv.Itoa(int(id))
}

// Propose marks an entry with the cluster's format and hands it to Raft.
func (g *Group) Propose(entry []byte) raft.ApplyFuture {
	header.SetFormat(entry, g.format())
	return g.Raft.Apply(entry, replica.EnqueueTimeout)
}

// awaitCommit waits for a proposed entry. Its error says whether the entry may have been applied.
func (g *Group) awaitCommit(ctx context.Context, f raft.Future) error {
	if err := replica.Await(ctx, f); err != nil {
		return replica.ProblemFor(g.ID, err)
	}
	return nil
}
