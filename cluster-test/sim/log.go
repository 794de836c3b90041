package sim

import (
	"bytes"
	"cmp"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/powerfs"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// segmentSize makes logs start a new file a few times a second.
const segmentSize = 16 << 10

// noVotingRuleEnv, if set, makes replicas forget that they may have lost entries. Simulations must then fail.
const noVotingRuleEnv = "RLSTORE_SIM_NO_VOTING_RULE"

// withoutVotingRule reports whether noVotingRuleEnv is set. A simulation then has only what the rule is for, so that
// it fails soon: nodes that don't wait for the disk, and power failures.
func withoutVotingRule() bool { return os.Getenv(noVotingRuleEnv) != "" }

// logFiles is what a drive has of a group's log.
type logFiles struct {
	entries powerfs.Dir
	votes   *raft.InmemStore

	seedIndex, seedTerm uint64 // of the fork that created it, or 0
	hasEntries          bool
}

// OpenLog implements disk.Disk.
func (m *mount) OpenLog(group uint32, create bool) (disk.Log, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	files := m.logs[group]
	switch {
	case m.dead:
		return nil, errCrashed
	case m.flipped[group] || files == nil && !create:
		return nil, disk.ErrDamaged
	}
	m.logs[group] = cmp.Or(files, &logFiles{votes: raft.NewInmemStore()})
	fs := m.logs[group].entries.Mount()
	m.open = append(m.open, fs)
	where := disk.WALConfig{FS: fs, Dir: powerfs.Path, SegmentSize: segmentSize, BootID: strconv.Itoa(m.boots)}
	if files == nil {
		if err := disk.CreateWAL(where); err != nil {
			return nil, err
		}
	}
	w, err := disk.OpenWAL(where)
	if err != nil {
		m.node.w.t.Errorf("%s can't open the log of group %d, though nothing damaged it: %v", m.node.id, group, err)
		return nil, err
	}
	m.wals[group] = w
	return &openLog{WAL: w, StableStore: m.logs[group].votes, m: m, fs: fs, group: group, files: m.logs[group]}, nil
}

// Close implements disk.Disk.
func (m *mount) Close() error { return nil }

// openLog is a log that a process has opened. It adds the drive's delays and failures to the real one. They can't be
// in its file system, because raft-wal holds a lock while it writes; see "Limits" in README.md.
type openLog struct {
	*disk.WAL
	raft.StableStore
	m        *mount
	group    uint32
	deferred bool
	files    *logFiles
	fs       *powerfs.Mount

	lockedUntil atomic.Pointer[time.Time] // see DeleteRange
}

// change runs f, which changes the log. It takes time only if f syncs, or the disk is stuck, as a frozen file system is.
func (l *openLog) change(syncs bool, f func() error) (err error) {
	write := l.m.writeAtOnce
	if syncs {
		write = l.m.write
	} else {
		l.m.waitWhileStuck(0)
	}
	failed := write(func() { err = f() })
	return cmp.Or(failed, err)
}

// StoreLogs implements raft.LogStore.
func (l *openLog) StoreLogs(logs []*raft.Log) error {
	if until := l.lockedUntil.Load(); until != nil {
		time.Sleep(time.Until(*until))
	}
	var reached []step
	err := l.change(!l.deferred, func() error {
		for i, e := range logs {
			l.m.node.w.copies.add(entryID{logTerm{l.group, e.Term}, e.Index}, l.m.node)
			reached = append(reached, l.note(logs, i))
		}
		l.files.hasEntries = true
		return l.WAL.StoreLogs(logs)
	})
	for _, s := range reached {
		l.m.proc.reach(s)
	}
	return err
}

// note tells the world about logs[i], and returns the step that storing it is.
func (l *openLog) note(logs []*raft.Log, i int) (s step) {
	switch w, e := l.m.node.w, logs[i]; e.Type {
	case raft.LogNoop:
		if w.power.termStarted(l.group, e, l.termBefore(logs, i)); e.Index == l.files.seedIndex+1 {
			s = childElected
		}
	case raft.LogConfiguration:
		s = w.checkConfiguration(entryID{logTerm{l.group, e.Term}, e.Index}, raft.DecodeConfiguration(e.Data))
	case raft.LogCommand:
		s, _ = stepsOfCommand(l.group, e)
	}
	return s
}

// Close implements disk.Log. A node creates and closes a new log before it lists the group.
func (l *openLog) Close() error {
	last, _ := l.LastIndex()
	err := l.WAL.Close()
	switch term, _ := l.GetUint64(disk.KeyTerm); {
	case last > 0 || l.m.lists(l.group):
	case term > 0:
		l.m.proc.reach(childBegun)
	default:
		l.m.proc.reach(replicaCreated)
	}
	return err
}

// termBefore returns the term of the entry that precedes logs[i].
func (l *openLog) termBefore(logs []*raft.Log, i int) uint64 {
	var before raft.Log
	if i > 0 {
		return logs[i-1].Term
	} else if l.GetLog(logs[0].Index-1, &before) == nil {
		return before.Term
	}
	snapshots := l.m.snaps[l.group]
	if len(snapshots) == 0 {
		return l.files.seedTerm
	}
	return snapshots[len(snapshots)-1].meta.Term
}

// DeleteRange implements raft.LogStore. Appends wait for each of its syncs, as they do for raft-wal's lock.
func (l *openLog) DeleteRange(from, to uint64) error {
	return l.change(true, func() error {
		before := l.fs.Syncs()
		err := l.WAL.DeleteRange(from, to)
		l.lockedUntil.Store(new(time.Now().Add(time.Duration(l.fs.Syncs()-before) * l.m.node.w.syncTime)))
		return err
	})
}

// DeferSyncs implements disk.Entries.
func (l *openLog) DeferSyncs() error {
	l.deferred = true
	return l.change(true, l.WAL.DeferSyncs)
}

// Sync implements disk.Entries.
func (l *openLog) Sync() error { return l.change(true, l.WAL.Sync) }

// MayHaveLostLog implements disk.Entries.
func (l *openLog) MayHaveLostLog() bool { return l.WAL.MayHaveLostLog() && !withoutVotingRule() }

// Set implements raft.StableStore.
func (l *openLog) Set(key, val []byte) error {
	val = bytes.Clone(val)
	return l.change(true, func() error { return l.StableStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (l *openLog) SetUint64(key []byte, val uint64) error {
	return l.change(true, func() error { return l.StableStore.SetUint64(key, val) })
}
