package disk

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
)

// segmentSize is the preallocated size of a log file. raft-wal also starts a new file at each conflict with a
// new leader, so its default of 64 MiB could fill a disk.
const segmentSize = 4 << 20

// WAL holds the entries of one group in raft-wal. It adds a checksum to each entry, because raft-wal doesn't
// verify its own checksums on reads.
type WAL struct {
	wal            *wal.WAL
	files          *deferredFiles
	boot           string // see markFile
	mayHaveLostLog atomic.Bool

	syncing sync.Mutex // held during a sync, and while the mark changes
	syncErr error      // of the first sync that failed
}

// WALConfig says where a [WAL] is.
type WALConfig struct {
	FS          FS
	Dir         string
	SegmentSize int // bytes per file
	// BootID changes whenever the kernel may have lost the log's unsynced pages, not only at a boot; see [cacheID]. If
	// it is "", that may have happened at any time.
	BootID string
}

// CreateWAL creates an empty log in a directory, which must exist.
func CreateWAL(c WALConfig) error {
	_, err := segmentList{files: c.FS, dir: c.Dir, fileSize: c.SegmentSize}.create()
	return err
}

// OpenWAL opens a log. When it returns, all entries are on disk, even those that an earlier process didn't sync.
func OpenWAL(c WALConfig) (_ *WAL, err error) {
	defer panicAsDamage(&err)
	writtenIn, marked, err := readMark(c.FS, c.Dir)
	if err != nil {
		return nil, err
	}
	mayHaveLostLog := marked && (c.BootID == "" || writtenIn != c.BootID)
	list := segmentList{files: c.FS, dir: c.Dir, fileSize: c.SegmentSize, unsynced: marked, holes: mayHaveLostLog}
	w := &WAL{files: &deferredFiles{FS: c.FS, segmentList: list}, boot: cmp.Or(c.BootID, noBoot)}
	w.mayHaveLostLog.Store(mayHaveLostLog)
	reads := &shortReads{VFS: w.files}
	w.wal, err = wal.Open(c.Dir, wal.WithMetaStore(w.files), wal.WithSegmentFiler(segment.NewFiler(c.Dir, reads)),
		wal.WithSegmentSize(c.SegmentSize), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		return nil, asDamage(err)
	}
	reads.on.Store(true)
	if marked && !mayHaveLostLog {
		err = w.updateMark(false)
	} else if mayHaveLostLog { // raft-wal may have deleted files whose names it will use again
		err = c.FS.Sync(c.Dir)
	}
	if err != nil {
		return nil, errors.Join(err, w.wal.Close())
	}
	return w, nil
}

func (w *WAL) FirstIndex() (uint64, error) { return w.wal.FirstIndex() }

func (w *WAL) LastIndex() (uint64, error) { return w.wal.LastIndex() }

// DeleteRange waits for the disk if it deletes the last entry, because the list of files then changes in a way that
// a restart can't find out by itself.
func (w *WAL) DeleteRange(first, last uint64) error {
	end, err := w.LastIndex()
	if err == nil {
		err = w.wal.DeleteRange(first, last)
	}
	if err != nil || last < end {
		return err
	}
	return w.Sync()
}

func (w *WAL) GetLog(index uint64, l *raft.Log) (err error) {
	defer panicAsDamage(&err)
	first, err := w.wal.FirstIndex()
	if err == nil && index < first { // raft-wal may still find an entry that was deleted
		err = raft.ErrLogNotFound
	}
	if err == nil {
		err = w.wal.GetLog(index, l)
	}
	if errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, os.ErrClosed) { // its file was deleted during the read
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

func (w *WAL) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

// StoreLogs puts the checksum of each entry in front of its extensions.
func (w *WAL) StoreLogs(logs []*raft.Log) error {
	summed := make([]raft.Log, len(logs))
	list := make([]*raft.Log, len(logs))
	for i, l := range logs {
		summed[i] = *l
		summed[i].Extensions = append(binary.BigEndian.AppendUint32(nil, checksum(l)), l.Extensions...)
		list[i] = &summed[i]
	}
	end, err := w.LastIndex()
	if err == nil {
		err = w.wal.StoreLogs(list)
	}
	if cause := w.files.rotationErr.Load(); err != nil && cause != nil {
		return fmt.Errorf("start a new log file: %w", *cause)
	}
	if err != nil || end > 0 {
		return err
	}
	return w.Sync() // an empty log may have started a file at another index; see DeleteRange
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
