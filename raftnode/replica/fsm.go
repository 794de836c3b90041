package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/snapshot"
)

// StateMachine is what the state machines of a shard and of the catalog have in common.
type StateMachine struct {
	Apply        func(index uint64, entry []byte) (result any, err error)
	Last         func() (timestamp, index uint64) // of the last applied entry
	Capture      func() snapshot.Capture
	LoadSnapshot func(io.Reader) error
}

// Adapt returns m as a [StateMachine]. An interface won't do, because the machines return different types.
func Adapt[R any, S snapshot.Capture](m interface {
	Apply(index uint64, entry []byte) (R, error)
	Last() (timestamp, index uint64)
	Capture() S
	LoadSnapshot(io.Reader) error
}) StateMachine {
	return StateMachine{
		Apply:        func(i uint64, e []byte) (any, error) { return m.Apply(i, e) },
		Last:         m.Last,
		Capture:      func() snapshot.Capture { return m.Capture() },
		LoadSnapshot: m.LoadSnapshot,
	}
}

// raftFSM connects a state machine to the Raft library.
type raftFSM struct {
	StateMachine
	replica *Replica
	// waitStored blocks until an entry is durable; see [disk.LogStore.WaitFor].
	waitStored func(index uint64) error
	// broken is why an entry was not applied. Once it is set, all later entries and snapshots fail until
	// the process exits. Only Raft's state machine goroutine uses it.
	broken error

	lock *semaphore.Weighted // a mutex for the state machine, and for changes of aheadUntil
	// aheadUntil is the last command that [Replica.resume] or [Replica.Borrow] has applied, until Raft has come that far.
	// Then it is 0.
	aheadUntil atomic.Uint64
	// replayTime is about how many nanoseconds it would take to read and apply all commands again.
	replayTime atomic.Int64
}

// readPerEntry is about how long a start needs to read a small entry. It does that three times.
const readPerEntry = 6 * time.Microsecond

func newRaftFSM(r *Replica) *raftFSM {
	return &raftFSM{StateMachine: r.cfg.Machine, replica: r, waitStored: r.log.WaitFor, lock: semaphore.NewWeighted(1)}
}

// Apply returns the state machine's result, or an error if the entry was not applied.
func (m *raftFSM) Apply(l *raft.Log) any {
	if m.broken == nil {
		m.broken = m.waitStored(l.Index)
	}
	if m.broken == nil {
		_, m.broken = m.replica.saveProgress(l.Index)
	}
	if m.broken != nil {
		return m.broken
	}
	res, err := m.applyOnce(l)
	if err != nil {
		m.broken = fmt.Errorf("can't apply entry %d of %s: %w; "+
			"this node is stopping, because skipping an entry would make it diverge from the others",
			l.Index, m.replica, err)
		m.replica.cfg.OnFatal(m.broken)
		return m.broken
	}
	m.replica.cfg.OnApply(m.replica.cfg.ID, l, res)
	return res
}

// errAppliedAhead is the result of a command that the state machine had before Raft delivered it. Only a leader that
// has been replaced can be waiting for one.
var errAppliedAhead = errors.New("this node lost the leadership before it had the result")

func (m *raftFSM) acquire() { _ = m.lock.Acquire(context.Background(), 1) }

// applyOnce applies a command, unless the state machine is ahead of Raft.
func (m *raftFSM) applyOnce(l *raft.Log) (any, error) {
	m.acquire()
	defer m.lock.Release(1)
	if ahead := m.aheadUntil.Load(); l.Index <= ahead {
		m.aheadUntil.CompareAndSwap(l.Index, 0)
		return errAppliedAhead, nil
	}
	m.aheadUntil.Store(0)
	return m.applyTimed(l)
}

func (m *raftFSM) applyTimed(l *raft.Log) (any, error) {
	start := time.Now()
	result, err := m.StateMachine.Apply(l.Index, l.Data)
	took := time.Since(start)
	m.replica.metrics.apply.Observe(took.Seconds())
	m.replayTime.Add(int64(readPerEntry + took))
	return result, err
}

// StoreConfiguration makes the library count a change of members as applied. Otherwise, it would decline to take a
// snapshot until the next command.
func (m *raftFSM) StoreConfiguration(uint64, raft.Configuration) {}

var errKeepsLog = errors.New("the shard is being split")

func (m *raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	if m.broken != nil {
		return nil, m.broken
	}
	m.acquire()
	defer m.lock.Release(1)
	if m.aheadUntil.Load() > 0 { // Raft would give the snapshot too low an index
		return nil, raft.ErrNothingNewToSnapshot
	}
	if keeps := m.replica.cfg.KeepsLog; keeps != nil && keeps() {
		return nil, errKeepsLog
	}
	return fsmSnapshot{m.Capture(), m.replica}, nil
}

func (m *raftFSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	m.acquire()
	defer m.lock.Release(1)
	if ahead := m.aheadUntil.Load(); ahead > 0 {
		list, err := m.replica.snapshots.List() // this snapshot is the newest
		if err != nil || len(list) > 0 && list[0].Index < ahead {
			return err
		}
	}
	m.aheadUntil.Store(0)
	m.replica.cfg.ClusterTime.RecordArrival()
	if err := m.StateMachine.LoadSnapshot(r); err != nil {
		return fmt.Errorf("load a snapshot of %s: %w", m.replica, err)
	}
	return nil
}

type fsmSnapshot struct {
	snapshot.Capture
	replica *Replica
}

// Persist syncs the log first. A log that ends before its snapshot would have to be emptied at the next start, and
// could no longer help a follower that is behind.
func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.replica.log.Flush(context.Background()); err != nil {
		return err
	}
	if err := s.replica.log.Sync(); err != nil {
		return err
	}
	return s.replica.writeIfItFits(s, func() error { return disk.WriteSnapshot(sink, s) })
}
