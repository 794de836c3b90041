package replica

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/fitness"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// Config is what a replica needs from its node.
type Config struct {
	ID          uint32 // the group's id; 0 is the catalog
	MemberID    member.ID
	Machine     StateMachine
	ClusterTime *clustertime.Timekeeper // created before the log is opened
	Disk        disk.Disk
	Port        *mesh.Port
	Addresses   raft.ServerAddressProvider // current addresses of the members
	// FirstStart means that the node has never opened all its groups, so the log may not exist yet.
	FirstStart bool
	// FirstMembers lists the members of a new group. It is nil if the group already exists.
	FirstMembers []member.Member
	// Seed, if set, is the state that Machine has. Its log exists, and its snapshot waits for [Replica.WriteSeed].
	Seed *Seed
	// KeepsLog, if set, reports whether an applied entry may still be needed, so that no snapshot may replace it.
	KeepsLog func() bool
	// IsCurrent, if set, reports whether the state is up to date. From then on, it survives restarts; see resume.go.
	IsCurrent func() bool

	// Format returns the format that the cluster has agreed on.
	Format func() uint8
	// Shards returns how many shards the cluster has. They share the bandwidth for copies.
	Shards func() int
	// Prerequisite, if set, returns an entry that the machine must apply before any other in a format, or nil if it has.
	// It may be applied twice.
	Prerequisite func(format uint8) ([]byte, error)
	// RepairState returns the progress of the replica's repair, or nil if it has all its data.
	RepairState func() *disk.RepairState
	// DiskFull reports whether the replica must not write more entries.
	DiskFull func() bool
	// Fitness ranks a voter, which may be this node. It is only called after [Replica.Start].
	Fitness func(member.ID) fitness.Fitness
	// OnApply gets every command, with its result, after the replica has applied it. The result is nil if that was
	// before Raft started.
	OnApply func(group uint32, l *raft.Log, result any)
	// OnFatal gets an error after which the process must end.
	OnFatal func(error)
	// SyncEvery, if above 0, is how often the log is synced. Commands then don't wait for the disk, unless MustSync
	// says so.
	SyncEvery time.Duration
	MustSync  func(command []byte) bool
	// SyncsEachWrite reports whether another node has said, after some time, that it runs without SyncEvery.
	SyncsEachWrite func(id member.ID, after time.Time) bool
	// OnSilentLeader gets each leader that was replaced because it had become unresponsive.
	OnSilentLeader func(member.ID)
	// ElectionTimeout is how long a follower waits for its leader.
	ElectionTimeout time.Duration
	Logger          *slog.Logger
}

// Replica is this node's replica of one Raft group.
type Replica struct {
	cfg       Config
	raft      *raft.Raft
	machine   *raftFSM
	log       *disk.LogStore
	snapshots disk.Snapshots
	progress  savedProgress

	hooks           LeaderHooks // set by Start
	metrics         *metrics
	transport       *transport
	started         atomic.Pointer[raft.Raft] // raft, for goroutines that start before it is set
	stop            func()                    // ends the tasks of Start
	leaderlessSince atomic.Pointer[time.Time] // when the leader was lost; nil while there is one
	servedTerm      atomic.Uint64             // the last one in which this node has applied all entries of earlier leaders
	reloadMu        sync.Mutex                // see reload
	closed          atomic.Bool
	atLastSnapshot  snapshotCounters
	snapshotAt      time.Time        // zero after a start, so that a slow one leads to a snapshot under any load
	atLastCheck     snapshotCounters // for a snapshot that is due
	lastAtOpen      uint64           // the last index of the log when it was opened
	applied         atomic.Uint64    // an earlier result of Applied
	committedAtOpen uint64           // see noteCommittedAtOpen

	ownShortage, copyShortage shortage // of its own snapshot, and of its leader's

	detector     *detector
	favorite     favorite
	leaderExited chan struct{} // capacity 1
	lastWrites   lastWrites

	transferring    *semaphore.Weighted     // a cancelable mutex, held during a leadership transfer
	failedTransfers map[member.ID]time.Time // by target; guarded by transferring
}

// String returns the group's name for logs and errors.
func (r *Replica) String() string { return describe.ShardName(r.cfg.ID) }

// Leader returns the member id of the group's leader as far as this node knows, or "".
func (r *Replica) Leader() member.ID {
	_, id := r.raft.LeaderWithID()
	return member.ID(id)
}

// IsLeader reports whether this node is the leader. It may not be serving yet.
func (r *Replica) IsLeader() bool { return r.raft.State() == raft.Leader }

// Term returns the current term.
func (r *Replica) Term() uint64 { return r.raft.CurrentTerm() }

// LastContact returns when a leader last sent this replica a message, or zero.
func (r *Replica) LastContact() time.Time { return r.raft.LastContact() }

// trackLeaderless keeps leaderlessSince up to date.
func (r *Replica) trackLeaderless() {
	lost := func() { r.leaderlessSince.Store(new(time.Now())) }
	lost()
	r.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if l, ok := o.Data.(raft.LeaderObservation); ok && l.LeaderID == "" {
			lost()
		} else if ok {
			r.leaderlessSince.Store(nil)
		}
		return false // there is no channel to send it to
	}))
}

// LeaderlessFor returns how long the group has had no leader, as far as this node knows. It is 0 if
// there is one.
func (r *Replica) LeaderlessFor() time.Duration {
	if since := r.leaderlessSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// Close stops the replica, which need not have been started. Later calls do nothing.
func (r *Replica) Close() error {
	if r.closed.Swap(true) {
		return nil
	}
	shutdown := sync.OnceValue(r.raft.Shutdown)
	if r.stop != nil {
		// If the log fails, even now, Raft's main goroutine may be gone, and each proposal of the hooks would wait for it.
		stopWatching := spawn(context.Background(), func(ctx context.Context) {
			if poll.Until(ctx, 10*time.Millisecond, func() bool { return r.log.Err() != nil }) == nil {
				shutdown()
			}
		})
		r.stop()
		stopWatching()
	}
	stopped := shutdown()
	err := r.transport.Close() // aborts any calls to peers that Raft is waiting on
	return errors.Join(err, stopped.Error(), r.log.Close())
}
