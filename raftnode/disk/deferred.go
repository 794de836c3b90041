package disk

import (
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/types"
)

// deferredFiles is what raft-wal gets as its file system and its list of files. While on is set, nothing that
// raft-wal does waits for the disk. The waiting is left to flush.
//
// A process that dies before flush loses no entry: the kernel has the files, and [segmentList.Load] finds those that
// the list doesn't name yet.
type deferredFiles struct {
	FS
	segmentList
	on atomic.Bool

	mu      sync.Mutex
	backlog backlog
}

// backlog is the work for the next flush, in the order in which it must be done.
type backlog struct {
	unsynced []string               // paths of files and of their directory
	list     *types.PersistentState // the newest list, if it has changed
	obsolete []string               // names of files that this list no longer has
}

func (d *deferredFiles) postpone(add func(*backlog)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	add(&d.backlog)
}

func (d *deferredFiles) syncLater(path string) {
	d.postpone(func(b *backlog) {
		if !slices.Contains(b.unsynced, path) {
			b.unsynced = append(b.unsynced, path)
		}
	})
}

// flush puts everything on disk that raft-wal has written so far. Only one call may run at a time. After an error, the
// log must not be used again.
func (d *deferredFiles) flush() error {
	var b backlog
	d.postpone(func(pending *backlog) { b, *pending = *pending, backlog{} })
	for _, path := range b.unsynced {
		if err := d.Sync(path); err != nil {
			return err
		}
	}
	if b.list != nil {
		if err := d.segmentList.CommitState(*b.list); err != nil {
			return err
		}
	}
	for _, name := range b.obsolete {
		_ = d.FS.Delete(d.dir, name) // raft-wal tries again at the next start
	}
	return nil
}

func (d *deferredFiles) CommitState(list types.PersistentState) error {
	if !d.on.Load() {
		return d.segmentList.CommitState(list)
	}
	d.postpone(func(b *backlog) { b.list = &list })
	return nil
}

func (d *deferredFiles) Delete(dir, name string) error {
	if !d.on.Load() {
		return d.FS.Delete(dir, name)
	}
	d.postpone(func(b *backlog) { b.obsolete = append(b.obsolete, name) })
	return nil
}

func (d *deferredFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := d.FS.Create(dir, name, size)
	d.syncLater(dir)
	return deferredFile{f, d, filepath.Join(dir, name)}, err
}

func (d *deferredFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := d.FS.OpenWriter(dir, name)
	return deferredFile{f, d, filepath.Join(dir, name)}, err
}

type deferredFile struct {
	types.WritableFile
	files *deferredFiles
	path  string
}

func (f deferredFile) Sync() error {
	if !f.files.on.Load() {
		return f.WritableFile.Sync()
	}
	f.files.syncLater(f.path)
	return nil
}
