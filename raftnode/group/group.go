package group

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// CatalogID is the id of the catalog's group.
const CatalogID = 0

// Group is what the catalog and the shards have in common.
type Group struct {
	ID      uint32
	Replica *replica.Replica

	cfg            *Config
	self           member.ID
	peers          *peers.Tracker
	logger         *slog.Logger
	clusterTime    *clustertime.Timekeeper
	groups         *Groups
	slotMapVersion func() uint64 // that of a shard's state; nil for the catalog
	stopTasks      func()        // see [Groups.startTasks]

	wasDamaged bool // the group needed a repair when it was opened
	added      bool // it was opened while the node ran

	serving      atomic.Bool               // see Serving
	repairing    atomic.Bool               // the group's files were damaged, and this node has yet to get its vote back
	preparesFork atomic.Bool               // see [peers.ReplicaStatus]
	wasReady     atomic.Bool               // see [Groups.WhyNotReady]
	pinnedUntil  atomic.Pointer[time.Time] // BalanceLeaders leaves the leadership alone until then
	pastLeaders  pastLeaders
	// membersLock is a cancelable mutex. The leader holds it while it checks and changes the members.
	membersLock *semaphore.Weighted
}

// String returns the group's name for logs and errors.
func (g *Group) String() string { return describe.ShardName(g.ID) }

// catalogView returns this node's copy of the catalog.
func (g *Group) catalogView() *catalogfsm.View { return g.cfg.CatalogMachine.View() }

// Serving reports whether this node is the leader, and has applied all entries of earlier leaders.
func (g *Group) Serving() bool { return g.serving.Load() }

// beginServing marks this node as the serving leader, until endServing.
func (g *Group) beginServing() {
	g.pin(newLeaderPinTime)
	g.serving.Store(true)
}

func (g *Group) endServing() { g.serving.Store(false) }
