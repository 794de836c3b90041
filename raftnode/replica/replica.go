package replica

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
)

// Config is what a replica needs from its node.
type Config struct {
	ID        uint32 // of the group; 0 is the catalog
	NodeID    member.ID
	Machine   fsm.AnyMachine
	Time      *clustertime.Timekeeper // created before the log is opened
	Disk      disk.Disk
	Port      *mesh.Port
	Addresses raft.ServerAddressProvider // current addresses of the members
	// RepairState returns the progress of the replica's repair, or nil if it has all its data.
	RepairState func() *disk.RepairState
	// DiskFull reports whether the replica must not write more entries.
	DiskFull func() bool
	// OnApply gets every command after the replica has applied it.
	OnApply func(group uint32, l *raft.Log)
	// OnEvents, if set, gets the events that a command has caused.
	OnEvents func([]api.Event)
	// OnFatal gets an error after which the process must end.
	OnFatal func(error)
	// ElectionTimeout is how long a follower waits for its leader.
	ElectionTimeout time.Duration
	Metrics         *Metrics
	Logger          *slog.Logger
}

// Replica is this node's replica of one Raft group.
type Replica struct {
	Config
	Raft      *raft.Raft
	Log       *disk.LogStore
	Snapshots disk.Snapshots

	service         Service // set by Start
	metrics         *groupMetrics
	transport       *transport
	started         atomic.Pointer[raft.Raft] // Raft, for goroutines that start before it is set
	stop            func()                    // ends watchLeadership
	leaderlessSince atomic.Pointer[time.Time] // when the leader was lost; nil while there is one
	deadLeaderTerm  atomic.Uint64             // the last term in which the leader's process exited
	reloading       sync.Mutex                // see reload
	atLastSnapshot  snapshotCounters

	transferring    *semaphore.Weighted     // a cancelable mutex, held during a leadership transfer
	failedTransfers map[member.ID]time.Time // by target; guarded by transferring
}

// String returns the group's name for logs and errors.
func (r *Replica) String() string { return Name(r.ID) }

// Leader returns the id of the group's leader as far as this node knows, or "".
func (r *Replica) Leader() member.ID {
	_, id := r.Raft.LeaderWithID()
	return member.ID(id)
}

// watchLeader keeps leaderlessSince up to date.
func (r *Replica) watchLeader() {
	lost := func() { r.leaderlessSince.Store(new(time.Now())) }
	lost()
	r.Raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if l, ok := o.Data.(raft.LeaderObservation); ok && l.LeaderID == "" {
			lost()
		} else if ok {
			r.leaderlessSince.Store(nil)
		}
		return false // there is no channel to send it to
	}))
}

// Leaderless returns how long the group has had no leader, as far as this node knows. It is 0 if
// there is one.
func (r *Replica) Leaderless() time.Duration {
	if since := r.leaderlessSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// Committed returns the index up to which the group's log is committed, as far as this replica
// knows.
func (r *Replica) Committed() uint64 { return r.Log.Durable(r.Raft.CommitIndex()) }

// Voters lists the group's voters, sorted.
func (r *Replica) Voters() []member.ID {
	var ids []member.ID
	for _, s := range r.Servers() {
		if s.Suffrage == raft.Voter {
			ids = append(ids, member.ID(s.ID))
		}
	}
	slices.Sort(ids)
	return ids
}

// Servers returns the group's members and whether they vote, as far as this node knows.
func (r *Replica) Servers() []raft.Server {
	f := r.Raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// IsMember reports whether a node is a member of the group.
func (r *Replica) IsMember(id member.ID) bool {
	return slices.ContainsFunc(r.Servers(), func(s raft.Server) bool { return member.ID(s.ID) == id })
}

// IsVoter reports whether a node is a voting member of the group.
func (r *Replica) IsVoter(id member.ID) bool { return slices.Contains(r.Voters(), id) }

// Close stops the replica, which need not have been started.
func (r *Replica) Close() error {
	if r.service != nil {
		r.stop()
	}
	stopped := r.Raft.Shutdown()
	err := r.transport.Close() // aborts any calls to peers that Raft is waiting on
	err = errors.Join(err, stopped.Error())
	if r.service != nil {
		r.service.Finish()
	}
	return errors.Join(err, r.Log.Close())
}
