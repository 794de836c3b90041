package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/types"
)

// segmentSize is the preallocated size of a log file. raft-wal also starts a new file at each conflict with a
// new leader, so its default of 64 MiB could fill a disk.
const segmentSize = 4 << 20

// walStore is the log of one group in raft-wal. It adds a checksum to each entry, because raft-wal doesn't
// verify its own checksums on reads.
type walStore struct {
	raft.LogStore // the WAL
	io.Closer
}

// createWAL creates an empty log in the directory dir.
func createWAL(dir string) error {
	if err := makeDir(dir); err != nil {
		return err
	}
	return segmentList{dir}.CommitState(types.PersistentState{})
}

// openWAL opens the log in the directory dir.
func openWAL(dir string, segmentSize int) (_ *walStore, err error) {
	defer panicAsDamage(&err)
	w, err := wal.Open(dir, wal.WithMetaStore(segmentList{dir}), wal.WithSegmentSize(segmentSize),
		wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		return nil, asDamage(err)
	}
	return &walStore{w, w}, nil
}

func (w *walStore) GetLog(index uint64, l *raft.Log) (err error) {
	defer panicAsDamage(&err)
	first, err := w.LogStore.FirstIndex()
	if err == nil && index < first { // raft-wal may still find an entry that was deleted
		err = raft.ErrLogNotFound
	}
	if err == nil {
		err = w.LogStore.GetLog(index, l)
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return raft.ErrLogNotFound
	}
	if err != nil {
		return asDamage(err)
	}
	return stripChecksum(l, index)
}

// stripChecksum removes the checksum from an entry that was read at the given index. It fails if the entry is damaged.
func stripChecksum(l *raft.Log, index uint64) error {
	// Keep only the part of the time that the checksum covers.
	l.AppendedAt = time.Unix(l.AppendedAt.Unix(), int64(l.AppendedAt.Nanosecond())).UTC()
	ext := l.Extensions
	if len(ext) < 4 || l.Index != index {
		return damageError{fmt.Errorf("entry %d is missing", index)}
	}
	l.Extensions = ext[4:len(ext):len(ext)]
	if len(l.Extensions) == 0 {
		l.Extensions = nil
	}
	if binary.BigEndian.Uint32(ext) != checksum(l) {
		return damageError{fmt.Errorf("entry %d: %w", index, errChecksum)}
	}
	return nil
}

func (w *walStore) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs puts the checksum of each entry in front of its extensions.
func (w *walStore) StoreLogs(logs []*raft.Log) error {
	summed := make([]raft.Log, len(logs))
	list := make([]*raft.Log, len(logs))
	for i, l := range logs {
		summed[i] = *l
		summed[i].Extensions = append(binary.BigEndian.AppendUint32(nil, checksum(l)), l.Extensions...)
		list[i] = &summed[i]
	}
	return w.LogStore.StoreLogs(list)
}

func checksum(l *raft.Log) uint32 {
	head := make([]byte, 0, 40)
	head = binary.BigEndian.AppendUint64(head, l.Index)
	head = binary.BigEndian.AppendUint64(head, l.Term)
	head = binary.BigEndian.AppendUint64(head, uint64(l.AppendedAt.UnixNano()))
	head = binary.BigEndian.AppendUint64(head, uint64(len(l.Data)))
	head = append(head, byte(l.Type))
	sum := crc32.Checksum(head, castagnoli)
	sum = crc32.Update(sum, castagnoli, l.Data)
	return crc32.Update(sum, castagnoli, l.Extensions)
}
