// Package powerfs is a directory in memory whose machine can lose power. It implements disk.FS.
//
// Like a kernel, it remembers what was written and what is on disk. When the power fails, each unsynced sector keeps
// any of the contents that it has had since its last sync, and each unsynced new file may be missing or too short.
// A deleted file may come back, unless the directory was synced since.
package powerfs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

// Path is the path of the directory.
const Path = "/log"

const sector = 512

// Dir is the directory. The zero value is empty. It is safe for concurrent use.
type Dir struct {
	mu      sync.Mutex // guards everything, also in files and mounts
	files   map[string]*file
	deleted []deletion // since the last sync of the directory, oldest first
}

type deletion struct {
	name string
	file *file
}

type file struct {
	data     []byte
	named    bool             // its name is on disk
	diskSize int              // its size on disk
	older    map[int][][]byte // by sector: its earlier contents since the last sync
}

// CutPower drops a random part of what is not on disk. Kill all mounts first.
func (d *Dir) CutPower(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	share := []float64{0.02, 0.3, 1}[rng.IntN(3)] // of the unsynced things that are lost
	for _, gone := range slices.Backward(d.deleted) {
		if rng.Float64() < share {
			d.files[gone.name] = gone.file // also in place of a newer file with its name
		}
	}
	d.deleted = nil
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		f := d.files[name]
		if !f.named && rng.Float64() < share {
			delete(d.files, name)
			continue
		}
		for _, at := range slices.Sorted(maps.Keys(f.older)) {
			if rng.Float64() < share {
				versions := f.older[at]
				copy(f.data[at*sector:], versions[rng.IntN(len(versions))*rng.IntN(2)]) // often the one on disk
			}
		}
		if rng.Float64() < share/2 {
			f.data = f.data[:max(f.diskSize, rng.IntN(len(f.data)+1)/sector*sector)]
		}
		f.named = true
		f.sync()
	}
}

func (f *file) sync() { f.diskSize, f.older = len(f.data), nil }

// ErrKilled is the error for a change through a mount that is dead.
var ErrKilled = errors.New("the process is dead")

// Mount is one process's access to a [Dir].
type Mount struct {
	dir   *Dir
	dead  bool
	left  int // changes until it dies; 0 means never
	syncs int
}

// Mount returns the access for a new process.
func (d *Dir) Mount() *Mount { return &Mount{dir: d} }

// Kill makes all later changes fail.
func (m *Mount) Kill() { m.KillAfter(0) }

// KillAfter kills the mount after n more changes.
func (m *Mount) KillAfter(n int) {
	m.dir.mu.Lock()
	defer m.dir.mu.Unlock()
	m.left, m.dead = n, m.dead || n == 0
}

// Syncs returns how many changes have waited for the disk.
func (m *Mount) Syncs() int {
	m.dir.mu.Lock()
	defer m.dir.mu.Unlock()
	return m.syncs
}

// change runs f, unless the mount is dead. syncs is how often f waits for the disk.
func (m *Mount) change(syncs int, f func(files map[string]*file) error) error {
	m.dir.mu.Lock()
	defer m.dir.mu.Unlock()
	if m.dead {
		return &fs.PathError{Op: "write", Path: Path, Err: ErrKilled}
	}
	m.left--
	m.dead, m.syncs = m.left == 0, m.syncs+syncs
	if m.dir.files == nil {
		m.dir.files = map[string]*file{}
	}
	return f(m.dir.files)
}

func (m *Mount) ListDir(string) ([]string, error) {
	m.dir.mu.Lock()
	defer m.dir.mu.Unlock()
	return slices.Sorted(maps.Keys(m.dir.files)), nil
}

func (m *Mount) Create(_, name string, size uint64) (types.WritableFile, error) {
	f := &file{data: make([]byte, size)}
	return &handle{mount: m, file: f}, m.change(0, func(files map[string]*file) error {
		if files[name] != nil {
			return fs.ErrExist
		}
		files[name] = f
		return nil
	})
}

func (m *Mount) Delete(_, name string) error {
	return m.change(0, func(files map[string]*file) error {
		if files[name] == nil {
			return fs.ErrNotExist
		}
		m.dir.deleted = append(m.dir.deleted, deletion{name, files[name]})
		delete(files, name)
		return nil
	})
}

func (m *Mount) OpenReader(dir, name string) (types.ReadableFile, error) {
	return m.OpenWriter(dir, name)
}

func (m *Mount) OpenWriter(_, name string) (types.WritableFile, error) { return m.open(name) }

func (m *Mount) open(name string) (*handle, error) {
	m.dir.mu.Lock()
	defer m.dir.mu.Unlock()
	if f := m.dir.files[name]; f != nil {
		return &handle{mount: m, file: f}, nil
	}
	return nil, fs.ErrNotExist
}

func (m *Mount) ReadFile(path string) ([]byte, error) {
	h, err := m.open(filepath.Base(path))
	if err != nil {
		return nil, err
	}
	m.dir.mu.Lock()
	defer m.dir.mu.Unlock()
	return bytes.Clone(h.data), nil
}

func (m *Mount) ReplaceFile(path string, b []byte) error {
	return m.change(2, func(files map[string]*file) error {
		files[filepath.Base(path)] = &file{data: bytes.Clone(b), named: true, diskSize: len(b)}
		m.dir.deleted = nil
		return nil
	})
}

// Sync puts a file's content on disk, but not its name. For that, sync [Path].
func (m *Mount) Sync(path string) error {
	return m.change(1, func(files map[string]*file) error {
		if path == Path {
			m.dir.deleted = nil
			for _, f := range files {
				f.named = true
			}
		} else if f := files[filepath.Base(path)]; f != nil {
			f.sync()
		} else {
			return fs.ErrNotExist
		}
		return nil
	})
}

type handle struct {
	mount *Mount
	*file
	wasSynced bool
}

func (h *handle) ReadAt(b []byte, at int64) (int, error) {
	h.mount.dir.mu.Lock()
	defer h.mount.dir.mu.Unlock()
	if n := copy(b, h.data[min(int(at), len(h.data)):]); n < len(b) {
		return n, io.EOF
	}
	return len(b), nil
}

func (h *handle) WriteAt(b []byte, at int64) (int, error) {
	return len(b), h.mount.change(0, func(map[string]*file) error {
		end := int(at) + len(b)
		h.data = append(h.data, make([]byte, max(0, end-len(h.data)))...)
		if h.older == nil {
			h.older = map[int][][]byte{}
		}
		for i := int(at) / sector; i*sector < end; i++ {
			was := make([]byte, sector)
			copy(was, h.data[i*sector:])
			h.older[i] = append(h.older[i], was)
		}
		copy(h.data[at:], b)
		return nil
	})
}

// Sync also puts the file's name and all deletions on disk the first time, as real log files do.
func (h *handle) Sync() error {
	return h.mount.change(1, func(map[string]*file) error {
		if !h.wasSynced {
			h.wasSynced, h.named, h.mount.dir.deleted = true, true, nil
		}
		h.sync()
		return nil
	})
}

func (h *handle) Close() error { return nil }
