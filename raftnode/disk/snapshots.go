package disk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/snapshot"
)

// snapshotStore is Raft's snapshot store with a checksum of each snapshot's meta.json. Raft checksums only the
// state, but meta.json says which entry the state belongs to and who the members are.
//
//	snapshots/<id>/meta.json   Raft's
//	snapshots/<id>/state.bin   Raft's, with a CRC-64 in meta.json
//	snapshots/<id>/meta.sum    CRC-32C of meta.json, big-endian
//
// After a crash, meta.sum may be missing; then meta.json has to match the snapshot's name.
type snapshotStore struct {
	raft.SnapshotStore
	disk *Dir
	path string

	mu      sync.Mutex
	damaged map[string]bool // by id
}

const (
	snapshotsKept    = 2 // the older one is only for 'rlstore recover'
	sumFile          = "meta.sum"
	unfinishedSuffix = ".tmp" // marks a snapshot that Raft is still writing
	allSnapshots     = "groups/*/snapshots"
)

func (d *Dir) OpenSnapshots(group uint32, log hclog.Logger) (Snapshots, error) {
	path := d.snapshotsDir(group)
	if err := makeDir(d.files, path); err != nil { // Raft doesn't sync it
		return nil, err
	}
	// A crash may leave a partial snapshot, which Raft would never delete.
	parts, err := fs.Glob(os.DirFS(path), "*"+unfinishedSuffix)
	if err != nil {
		return nil, err
	}
	for _, part := range parts {
		if err := os.RemoveAll(filepath.Join(path, part)); err != nil {
			return nil, fmt.Errorf("remove an unfinished snapshot: %w", err)
		}
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(d.groupDir(group), snapshotsKept, log)
	if err != nil {
		return nil, err
	}
	return &snapshotStore{SnapshotStore: store, disk: d, path: path, damaged: map[string]bool{}}, nil
}

func (s *snapshotStore) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, ci, t)
	if err != nil {
		return nil, err
	}
	return &snapshotSink{SnapshotSink: sink, disk: s.disk, dir: filepath.Join(s.path, sink.ID())}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	disk     *Dir
	dir      string // of the finished snapshot
	unsynced int    // bytes
}

// maxUnsynced bounds how many bytes of a snapshot a log's fsync can have to wait for. Raft syncs only at the end.
const maxUnsynced = 8 << 20

func (s *snapshotSink) unfinishedState() string {
	return filepath.Join(s.dir+unfinishedSuffix, "state.bin")
}

// Write stops before the disk is so full that a log's write would fail. Other files may grow while it runs.
func (s *snapshotSink) Write(b []byte) (int, error) {
	if free, size, err := s.disk.Space(); err == nil && !diskspace.FitsSnapshot(free, size, uint64(len(b))) {
		return 0, syscall.ENOSPC
	}
	if s.unsynced += len(b); s.unsynced > maxUnsynced {
		s.unsynced = len(b)
		if err := s.disk.files.Sync(s.unfinishedState()); err != nil {
			return 0, err
		}
	}
	return s.SnapshotSink.Write(b)
}

// Cancel also frees the space after a failed write. Raft then keeps the file open, so deleting it isn't enough.
func (s *snapshotSink) Cancel() error {
	_ = os.Truncate(s.unfinishedState(), 0)
	return errors.Join(s.SnapshotSink.Cancel(), os.RemoveAll(s.dir+unfinishedSuffix))
}

// Close writes the checksum once Raft is done.
func (s *snapshotSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return errors.Join(err, s.Cancel())
	}
	b, err := os.ReadFile(filepath.Join(s.dir, "meta.json"))
	if err != nil {
		return err
	}
	return replaceFile(s.disk.files, filepath.Join(s.dir, sumFile), metaSum(b))
}

func metaSum(meta []byte) []byte {
	return binary.BigEndian.AppendUint32(nil, crc32.Checksum(meta, castagnoli))
}

// List returns only the newest snapshot, and fails if its metadata is damaged. Raft would skip it and
// use an older one, although the entries in between are usually gone.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	files, err := listSnapshots(s.path)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	meta, err := files[0].readMeta()
	if err != nil {
		return nil, s.noteDamage(files[0].id, err)
	}
	return []*raft.SnapshotMeta{meta}, nil
}

// Open fails if the snapshot's state is damaged.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id) // verifies the checksum
	if err != nil {
		return nil, nil, s.noteDamage(id, err)
	}
	return meta, state, nil
}

// noteDamage returns the error for a snapshot that can't be read, and counts it if it is damaged.
func (s *snapshotStore) noteDamage(id string, err error) error {
	if err = asDamage(err); errors.Is(err, ErrDamaged) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.damaged[id] = true
	}
	return fmt.Errorf("snapshot %s: %w", id, err)
}

func (s *snapshotStore) DamagedCount() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return uint64(len(s.damaged))
}

func (d *Dir) DeleteOldSnapshots() {
	for _, dir := range d.glob(allSnapshots) {
		files, _ := listSnapshots(dir)
		if len(files) < 2 || d.files.Sync(dir) != nil { // the newest may have got its name only just now
			continue
		}
		for _, old := range files[1:] {
			_ = os.RemoveAll(old.dir)
		}
	}
}

// WriteSnapshot writes a state to a new snapshot.
func WriteSnapshot(sink raft.SnapshotSink, s snapshot.Capture) error {
	if _, err := s.WriteTo(sink); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

// SnapshotFile is a snapshot on disk. It may be damaged.
type SnapshotFile struct {
	Term, Index uint64 // of its last entry
	id, dir     string
}

// StatePath returns the path of the file with the group's state.
func (f SnapshotFile) StatePath() string { return filepath.Join(f.dir, "state.bin") }

// TakenAt returns the time in the snapshot's name, or zero if there is none. Unlike the times of its files, it survives
// a copy.
func (f SnapshotFile) TakenAt() time.Time {
	var term, index, ms int64
	if _, err := fmt.Sscanf(f.id, "%d-%d-%d", &term, &index, &ms); err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// listSnapshots lists the snapshots in a directory by their names, newest first.
func listSnapshots(path string) (files []SnapshotFile, err error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		f := SnapshotFile{id: e.Name(), dir: filepath.Join(path, e.Name())}
		_, err := fmt.Sscanf(f.id, "%d-%d-", &f.Term, &f.Index)
		if err == nil && !strings.HasSuffix(f.id, unfinishedSuffix) {
			files = append(files, f)
		}
	}
	slices.SortFunc(files, func(a, b SnapshotFile) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.id, a.id))
	})
	return files, nil
}

// readMeta reads meta.json, and compares it with its checksum and with the snapshot's name.
func (f SnapshotFile) readMeta() (*raft.SnapshotMeta, error) {
	b, err := os.ReadFile(filepath.Join(f.dir, "meta.json"))
	if err != nil {
		return nil, err
	}
	sum, err := os.ReadFile(filepath.Join(f.dir, sumFile))
	if err == nil && !bytes.Equal(sum, metaSum(b)) {
		return nil, fmt.Errorf("meta.json: %w", errChecksum)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var m raft.SnapshotMeta
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, fmt.Errorf("meta.json: %w", err)
	}
	if m.ID != f.id || m.Term != f.Term || m.Index != f.Index {
		return nil, errors.New("meta.json belongs to another snapshot")
	}
	return &m, nil
}
