package sim

import (
	"bytes"
	"cmp"
	"os"
	"strconv"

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
	return &openLog{WAL: w, StableStore: m.logs[group].votes, m: m, group: group}, nil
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
}

// change runs f, which changes the log. Only if f syncs does it take time.
func (l *openLog) change(syncs bool, f func() error) (err error) {
	write := l.m.writeAtOnce
	if syncs {
		write = l.m.write
	}
	failed := write(func() { err = f() })
	return cmp.Or(failed, err)
}

// StoreLogs implements raft.LogStore.
func (l *openLog) StoreLogs(logs []*raft.Log) error {
	return l.change(!l.deferred, func() error {
		for i, e := range logs {
			if e.Type == raft.LogNoop {
				l.m.node.w.power.termStarted(l.group, e, l.termBefore(logs, i))
			}
		}
		return l.WAL.StoreLogs(logs)
	})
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
	return snapshots[len(snapshots)-1].meta.Term
}

// DeleteRange implements raft.LogStore.
func (l *openLog) DeleteRange(from, to uint64) error {
	return l.change(true, func() error { return l.WAL.DeleteRange(from, to) })
}

// DeferSyncs implements disk.Entries.
func (l *openLog) DeferSyncs() error {
	l.deferred = true
	return l.change(true, l.WAL.DeferSyncs)
}

// Sync implements disk.Entries.
func (l *openLog) Sync() error { return l.change(true, l.WAL.Sync) }

// Unsure implements disk.Entries.
func (l *openLog) Unsure() bool { return l.WAL.Unsure() && !withoutVotingRule() }

// Set implements raft.StableStore.
func (l *openLog) Set(key, val []byte) error {
	val = bytes.Clone(val)
	return l.change(true, func() error { return l.StableStore.Set(key, val) })
}

// SetUint64 implements raft.StableStore.
func (l *openLog) SetUint64(key []byte, val uint64) error {
	return l.change(true, func() error { return l.StableStore.SetUint64(key, val) })
}
