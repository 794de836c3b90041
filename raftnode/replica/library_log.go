package replica

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/disk"
)

// libraryLog is a replica's log as the library sees it.
type libraryLog struct {
	*disk.LogStore
	snapshots raft.SnapshotStore
}

// GetLog pretends that an empty log begins with an entry of term 0, which conflicts with that of any leader.
//
// Workaround "emptied logs": after a snapshot, the library empties the log, but keeps its old last index. If that is
// beyond the snapshot, it compares the leader's next entry with its own, and rejects the call if it finds none. A
// conflict makes it store the leader's entries, and correct its last index. It has no other reason to read that entry.
func (l libraryLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogStore.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) && isEmptyAfter(l, l.snapshots, index-1) {
		*entry = raft.Log{Index: index}
		return nil
	}
	return err
}

// isEmptyAfter reports whether a log is empty, and its newest snapshot ends at index.
func isEmptyAfter(log storedLog, snapshots raft.SnapshotStore, index uint64) bool {
	if last, err := log.LastIndex(); err != nil || last > 0 {
		return false
	}
	list, err := snapshots.List()
	return err == nil && len(list) > 0 && list[0].Index == index
}
