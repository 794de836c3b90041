package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/rlstore/rlstore/raftnode/disk"
)

// The Raft library forgets at each start which entries are committed, so it applies none until there is a leader. A
// replica with [Config.IsCurrent] gets its state back without one:
//
//  1. Once its state has been current, it saves the commit index before it applies a command beyond the saved one.
//  2. At a start, it applies its log up to that index, before the library runs.
//  3. When the library passes it those entries again, it skips them.
//
// So the state after a start has all that the replica had applied, and nothing that is uncommitted.

// savedProgress is how far a replica's log is known to be committed, also after a restart.
type savedProgress struct {
	lock  *semaphore.Weighted // a mutex that is held during a write
	saved uint64              // as on disk, or 0; guarded by lock
	begun bool                // the state has been current, now or before the start; guarded by lock
	// resumed is set before the library runs.
	resumed *Resumed
}

// Resumed describes the state that a replica has got back from its own files.
type Resumed struct {
	Timestamp uint64 // of the last command
	// AppendedAt is when a leader wrote that command, by its clock. It is zero if the log lacks it.
	AppendedAt time.Time

	index uint64 // up to which the log is committed
}

// Resumed returns nil unless the replica began with a state that is at least as new as any that it had before.
func (r *Replica) Resumed() *Resumed { return r.progress.resumed }

// SaveProgress makes sure that a restart brings the present state back, if that is current. It reports whether the
// replica saves its progress from now on. If the write fails, the process ends.
func (r *Replica) SaveProgress() bool {
	_, applied := r.LastCommand()
	if r.machine.aheadUntil.Load() > 0 { // the log may lack that command
		return false
	}
	saves, err := r.saveProgress(applied)
	return saves && err == nil
}

// saveProgress is like [Replica.SaveProgress] for a committed entry. One write covers all that are committed by then.
func (r *Replica) saveProgress(index uint64) (saves bool, _ error) {
	if r.cfg.IsCurrent == nil {
		return false, nil
	}
	p := &r.progress
	_ = p.lock.Acquire(context.Background(), 1)
	defer p.lock.Release(1)
	if !p.begun && !r.cfg.IsCurrent() { // a new or repaired replica passes through states that are long gone
		return false, nil
	}
	p.begun = true
	if index > p.saved && index >= r.machine.aheadUntil.Load() {
		committed := max(index, r.Committed())
		if err := r.log.SaveCommitted(committed); err != nil {
			return false, err
		}
		p.saved = committed
	}
	return true, nil
}

// resume brings a state machine from its snapshot, which ends at covered, to the saved index.
func (r *Replica) resume(m *raftFSM, covered uint64) error {
	saved, _ := r.log.GetUint64(disk.KeyCommitted) // 0 if there is none
	if saved == 0 {
		return nil
	}
	var entry raft.Log
	for i := covered + 1; i <= saved; i++ {
		err := r.log.GetLog(i, &entry)
		if errors.Is(err, raft.ErrLogNotFound) { // the disk has lost it, so the state is older than it was
			return r.log.SaveCommitted(0)
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		if _, err := m.applyTimed(&entry); err != nil {
			return fmt.Errorf("apply entry %d: %w", i, err)
		}
		m.aheadUntil.Store(i)
	}
	timestamp, last := m.Last()
	r.progress.saved, r.progress.begun, r.progress.resumed = saved, true, &Resumed{Timestamp: timestamp, index: saved}
	if r.log.GetLog(last, &entry) == nil {
		r.progress.resumed.AppendedAt = entry.AppendedAt
	}
	return nil
}
