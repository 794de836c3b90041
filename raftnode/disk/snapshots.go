package disk

import (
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
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/snapshot"
)

// snapshots is Raft's snapshot store with a checksum of each snapshot's meta.json. Raft checksums only the
// state, but meta.json says which entry the state belongs to and who the members are. Raft also skips
// snapshots that it can't read, as if there were none.
//
//	snapshots/<id>/meta.json   Raft's
//	snapshots/<id>/state.bin   Raft's, with a CRC-64 in meta.json
//	snapshots/<id>/meta.sum    CRC-32C of meta.json, big-endian
//
// After a crash, meta.sum may be missing; then meta.json has to match the snapshot's
// name.
//
// If a snapshot turns out to be damaged while the node runs, List leaves it out, and the group
// soon takes another one, because its state in memory is intact. The damaged one stays until
// then. So if the node stops earlier, Repair finds the damage at the next start.
type snapshots struct {
	raft.SnapshotStore
	dir     *Dir
	path    string
	log     hclog.Logger
	hidden  sync.Map      // ids of damaged snapshots
	damaged atomic.Uint64 // see Snapshots.DamagedCount
}

const (
	snapshotsKept    = 2 // the last one and a spare
	sumFile          = "meta.sum"
	unfinishedSuffix = ".tmp" // marks a snapshot that Raft is still writing
)

// OpenSnapshots implements Disk.
func (d *Dir) OpenSnapshots(group uint32, log hclog.Logger) (Snapshots, error) {
	path := d.snapshotsDir(group)
	if err := makeDir(path); err != nil { // Raft doesn't sync it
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
	return &snapshots{SnapshotStore: store, dir: d, path: path, log: log}, nil
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, ci, t)
	if err != nil {
		return nil, err
	}
	return &snapshotSink{sink, s, index}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	store *snapshots
	index uint64
}

// Close implements raft.SnapshotSink. It writes the checksum once Raft is done, and sets aside any damaged
// snapshots that this one replaces.
func (s *snapshotSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	dir := filepath.Join(s.store.path, s.ID())
	b, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return err
	}
	err = replaceFile(filepath.Join(dir, sumFile), binary.BigEndian.AppendUint32(nil, crc32.Checksum(b, castagnoli)))
	if err == nil {
		s.store.setAside(s.index)
	}
	return err
}

// List implements raft.SnapshotStore. It leaves out damaged snapshots.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := findSnapshots(s.path)
	if err != nil {
		return nil, err
	}
	s.hideDamaged(all)
	list, err := s.SnapshotStore.List()
	return slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool { return s.isHidden(m.ID) }), err
}

// Open implements raft.SnapshotStore. Raft verifies the checksum of the state.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id)
	if ok, _ := exists(filepath.Join(s.path, id)); !ok { // Raft has just deleted it
		return meta, state, err
	}
	if err = asDamage(err); errors.Is(err, ErrDamaged) {
		s.hideDamaged([]storedSnapshot{{id: id, damage: err}})
	}
	return meta, state, err
}

// hideDamaged makes List skip any of these snapshots that are damaged.
func (s *snapshots) hideDamaged(all []storedSnapshot) {
	for _, f := range all {
		if f.damage == nil {
			continue
		}
		if _, known := s.hidden.LoadOrStore(f.id, true); !known {
			s.log.Error("a snapshot is damaged; this node will move it to damaged/ in the data directory once it has another one",
				"snapshot", f.id, "error", f.damage)
			s.damaged.Add(1)
		}
	}
}

func (s *snapshots) isHidden(id string) bool {
	_, hidden := s.hidden.Load(id)
	return hidden
}

// setAside moves hidden snapshots at or below index into damaged/. The node must be able to reach that index
// without them.
func (s *snapshots) setAside(index uint64) {
	all, err := findSnapshots(s.path)
	for _, f := range all {
		if f.index <= index && s.isHidden(f.id) {
			err = errors.Join(err, s.dir.setAside(filepath.Join(s.path, f.id)))
		}
	}
	if err != nil {
		s.log.Warn("could not move damaged snapshots aside; trying again after the next snapshot", "error", err)
	}
}

// DamagedCount implements Snapshots.
func (s *snapshots) DamagedCount() uint64 { return s.damaged.Load() }

// Repair implements Snapshots. It reads the state of the newest intact snapshot only.
func (s *snapshots) Repair(first, last uint64) error {
	all, err := findSnapshots(s.path)
	if err != nil {
		return err
	}
	intact, err := s.newestIntact(all)
	if err != nil {
		return err
	}
	var lost uint64 // index of the newest damaged snapshot
	var damage error
	for _, f := range all {
		if f.damage != nil {
			lost = max(lost, f.index)
			damage = errors.Join(damage, fmt.Errorf("snapshot %s: %w", f.id, f.damage))
		}
	}
	switch {
	case first > intact+1:
		gap := fmt.Errorf("the log starts at entry %d, and no intact snapshot has entries %d to %d", first, intact+1, first-1)
		return errors.Join(damage, damageError{gap})
	case lost > max(intact, last):
		return damage
	}
	s.hideDamaged(all)
	s.setAside(lost)
	return nil
}

// newestIntact returns the index of the newest snapshot whose state is intact, or 0. It marks any newer
// ones as damaged.
func (s *snapshots) newestIntact(all []storedSnapshot) (index uint64, err error) {
	for i := range all {
		f := &all[i]
		if f.damage != nil {
			continue
		}
		_, state, err := s.SnapshotStore.Open(f.id) // verifies the checksum
		if err == nil {
			return f.index, state.Close()
		}
		f.damage = asDamage(err)
		if !errors.Is(f.damage, ErrDamaged) {
			return 0, fmt.Errorf("read snapshot %s: %w", f.id, err)
		}
	}
	return 0, nil
}

// WriteSnapshot writes a state to a new snapshot.
func WriteSnapshot(sink raft.SnapshotSink, s snapshot.State) error {
	if _, err := s.WriteTo(sink); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

// storedSnapshot is a snapshot on disk.
type storedSnapshot struct {
	id          string
	term, index uint64
	damage      error // nil if none was found
}

// findSnapshots lists the snapshots in a directory, newest first. It checks only their metadata.
func findSnapshots(path string) (all []storedSnapshot, err error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		f := storedSnapshot{id: e.Name()}
		if n, _ := fmt.Sscanf(f.id, "%d-%d-", &f.term, &f.index); n < 2 || strings.HasSuffix(f.id, unfinishedSuffix) {
			continue
		}
		f.damage = asDamage(f.check(filepath.Join(path, f.id)))
		if f.damage != nil {
			if ok, err := exists(filepath.Join(path, f.id)); err != nil {
				return nil, err
			} else if !ok {
				continue // Raft has just deleted it
			}
			if !errors.Is(f.damage, ErrDamaged) {
				return nil, f.damage
			}
		}
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b storedSnapshot) int {
		return cmp.Or(cmp.Compare(b.term, a.term), cmp.Compare(b.index, a.index), cmp.Compare(b.id, a.id))
	})
	return all, nil
}

// check compares meta.json with its checksum and with the snapshot's name.
func (f storedSnapshot) check(dir string) error {
	b, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return err
	}
	sum, err := os.ReadFile(filepath.Join(dir, sumFile))
	if err == nil && (len(sum) != 4 || binary.BigEndian.Uint32(sum) != crc32.Checksum(b, castagnoli)) {
		return fmt.Errorf("meta.json: %w", errChecksum)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var m raft.SnapshotMeta
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("meta.json: %w", err)
	}
	if m.ID != f.id || m.Term != f.term || m.Index != f.index {
		return errors.New("meta.json belongs to another snapshot")
	}
	return nil
}
