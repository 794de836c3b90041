package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// Disk is where a node keeps its data. [Open] returns the real one; tests use their own
// to simulate slow, full and failing disks.
type Disk interface {
	// ReadNodeFile returns what WriteNodeFile last wrote, or nil.
	ReadNodeFile() ([]byte, error)
	// WriteNodeFile replaces node.json atomically.
	WriteNodeFile([]byte) error
	// OpenLog opens the log of a group. If there is none, it creates one, or fails with
	// [ErrDamaged] if create is false.
	OpenLog(group uint32, create bool) (Log, error)
	// OpenSnapshots opens the snapshots of a group.
	OpenSnapshots(group uint32, log hclog.Logger) (Snapshots, error)
	// DeleteOldSnapshots frees space by keeping only the newest snapshot of each group.
	DeleteOldSnapshots()
	// Space returns the disk's free and total space, in bytes.
	Space() (free, total uint64, err error)
	// SetAside moves all files of a group to damaged/. The group must not be open.
	SetAside(group uint32) error
	// Delete deletes all files of a group, if it has any. The group must not be open.
	Delete(group uint32) error
	// HasDamagedFiles reports whether damaged/ exists.
	HasDamagedFiles() bool
	Close() error
}

// Log holds the entries, term and vote of one Raft group.
type Log interface {
	Entries
	raft.StableStore
}

// Entries holds the entries of one Raft group.
type Entries interface {
	raft.LogStore
	// DeferSyncs lets appends return as soon as the kernel has them. Call it before the first write.
	DeferSyncs() error
	// Sync returns when all earlier writes are on disk.
	Sync() error
	// MayHaveLostLog reports whether the log may have lost entries at its end, because the kernel or the volume went away
	// while syncs were deferred. That stays so, also after a restart, until MarkCaughtUp.
	MayHaveLostLog() bool
	MarkCaughtUp() error
	Close() error
}

// KeyTerm is the key under which Raft stores the current term.
var KeyTerm = []byte("CurrentTerm")

// KeyCommitted is the key of an index up to which the log is committed, and beyond which the replica has applied no entry
// of it. The key is missing if that is unknown.
var KeyCommitted = []byte("Committed")

// Snapshots stores the snapshots of one group. If the newest one is damaged, List or Open returns [ErrDamaged].
type Snapshots interface {
	raft.SnapshotStore
	// DamagedCount returns how many damaged snapshots were found since the store was opened.
	DamagedCount() uint64
}

// Dir is the [Disk] in a directory of the file system.
type Dir struct {
	files       FS
	path        string
	lock        *os.File
	segmentSize int // smaller in tests
}

// Unlocked returns a data directory without locking it. Votes and snapshots don't use files, because their libraries
// open their own.
func Unlocked(files FS, path string) *Dir {
	return &Dir{files: files, path: path, segmentSize: segmentSize}
}

// ErrInUse means that another process has locked the data directory.
var ErrInUse = errors.New("in use by another process")

// Open locks the data directory at path, and creates it if necessary.
func Open(path string) (*Dir, error) {
	d := Unlocked(newOSFiles(), path)
	if err := makeDir(d.files, path); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	// Read-only, so that 'rlstore recover' works on a disk that can't be written any more.
	lock, err := os.OpenFile(filepath.Join(path, "LOCK"), os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		d.lock = lock
		d.syncNames()
		return d, nil
	}
	lock.Close()
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("data directory %s is %w; stop that process first, or check --data-dir", path, ErrInUse)
	}
	return nil, fmt.Errorf("lock the data directory: flock %s: %w", lock.Name(), err)
}

// syncNames puts the names on disk that a process may have changed just before it died. It ignores errors, because
// the disk may be read-only. If it is failing, no log opens.
func (d *Dir) syncNames() {
	for _, dir := range slices.Concat([]string{d.path}, d.glob("groups"), d.glob("groups/*"), d.glob(allSnapshots)) {
		_ = d.files.Sync(dir)
	}
}

// glob returns the paths in the directory that match a pattern.
func (d *Dir) glob(pattern string) (paths []string) {
	names, _ := fs.Glob(os.DirFS(d.path), pattern)
	for _, name := range names {
		paths = append(paths, filepath.Join(d.path, name))
	}
	return paths
}

// Close unlocks the directory. Close the logs first.
func (d *Dir) Close() error { return d.lock.Close() }

func (d *Dir) nodeFilePath() string { return filepath.Join(d.path, "node.json") }

func (d *Dir) ReadNodeFile() ([]byte, error) {
	b, err := d.files.ReadFile(d.nodeFilePath())
	if !errors.Is(err, os.ErrNotExist) {
		return b, err
	}
	if _, err := d.files.Size(filepath.Join(d.path, "groups")); err == nil {
		return nil, fmt.Errorf("data directory %s holds logs but no node.json; "+
			"restore that file, or start with an empty directory",
			d.path)
	}
	return nil, nil
}

func (d *Dir) WriteNodeFile(b []byte) error { return replaceFile(d.files, d.nodeFilePath(), b) }

func (d *Dir) Space() (free, total uint64, err error) { return Space(d.path) }

// Space returns the bytes of the file system at path.
func Space(path string) (free, total uint64, err error) {
	var s unix.Statfs_t
	err = unix.Statfs(path, &s)
	return s.Bavail * blockSize(&s), s.Blocks * blockSize(&s), err
}

func (d *Dir) groupDir(id uint32) string {
	return filepath.Join(d.path, "groups", fmt.Sprintf("%03d", id))
}

func (d *Dir) walDir(group uint32) string       { return filepath.Join(d.groupDir(group), "wal") }
func (d *Dir) snapshotsDir(group uint32) string { return filepath.Join(d.groupDir(group), "snapshots") }

// OpenLog creates the votes last, so a log that has them is complete.
func (d *Dir) OpenLog(group uint32, create bool) (Log, error) {
	walDir, votesFile := d.walDir(group), filepath.Join(d.groupDir(group), "votes.db")
	where := WALConfig{FS: d.files, Dir: walDir, SegmentSize: d.segmentSize}
	complete, err := exists(d.files, votesFile)
	if err != nil {
		return nil, err
	}
	if !complete {
		if !create {
			return nil, damageError{fmt.Errorf("%s is missing", votesFile)}
		}
		if err := cmp.Or(makeDir(d.files, walDir), CreateWAL(where)); err != nil {
			return nil, fmt.Errorf("create the log: %w", err)
		}
		if err := createVotes(votesFile); err != nil {
			return nil, fmt.Errorf("create %s: %w", votesFile, err)
		}
	}
	where.BootID = cacheID(walDir)
	e, err := OpenWAL(where)
	if err != nil {
		return nil, fmt.Errorf("open the log %s: %w", walDir, err)
	}
	v, err := openVotes(votesFile)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", votesFile, err), e.Close())
	}
	return &groupLog{e, v}, nil
}

type groupLog struct {
	*WAL
	*voteStore
}

func (l *groupLog) Close() error { return errors.Join(l.WAL.Close(), l.voteStore.Close()) }

// SetAside moves the group's directory, if it exists, to the same place below damaged/<time>/. An operator may
// delete it once the cluster is healthy.
func (d *Dir) SetAside(group uint32) error {
	from := d.groupDir(group)
	if ok, err := exists(d.files, from); !ok || err != nil {
		return err
	}
	to := filepath.Join(d.path, "damaged", time.Now().UTC().Format("20060102T150405.000Z"), "groups")
	if err := makeDir(d.files, to); err != nil {
		return err
	}
	return rename(d.files, from, filepath.Join(to, filepath.Base(from)))
}

func (d *Dir) Delete(group uint32) error {
	if ok, err := exists(d.files, d.groupDir(group)); !ok || err != nil {
		return err
	}
	return cmp.Or(os.RemoveAll(d.groupDir(group)), d.files.Sync(filepath.Dir(d.groupDir(group))))
}

// HasDamagedFiles reports whether the files that SetAside moved are still there. An operator must delete them.
func (d *Dir) HasDamagedFiles() bool {
	found, _ := exists(d.files, filepath.Join(d.path, "damaged"))
	return found
}
