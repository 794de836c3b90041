package disk

import (
	"errors"
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// FS is the file system of a [WAL]. Tests use one that can lose power.
type FS interface {
	types.VFS // its Delete may be undone by a crash, until the directory is synced
	ReadFile(path string) ([]byte, error)
	// ReplaceFile replaces a file atomically, and returns when it is on disk.
	ReplaceFile(path string, b []byte) error
	// Sync puts a file, or the names in a directory, on disk.
	Sync(path string) error
}

// osFiles is the real [FS].
type osFiles struct{ types.VFS }

func newOSFiles() FS { return osFiles{walfs.New()} }

func (osFiles) ReadFile(path string) ([]byte, error)    { return os.ReadFile(path) }
func (osFiles) ReplaceFile(path string, b []byte) error { return replaceFile(path, b) }
func (osFiles) Sync(path string) error                  { return SyncDir(path) } // works for files, too

// The functions below return when the change is on disk: they sync the directories
// that they change, too.

// replaceFile replaces a file atomically.
func replaceFile(path string, b []byte) error {
	tmp := path + ".tmp"
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return rename(tmp, path)
}

func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := SyncDir(filepath.Dir(to)); err != nil || filepath.Dir(from) == filepath.Dir(to) {
		return err
	}
	return SyncDir(filepath.Dir(from))
}

// SyncDir makes new and renamed entries of a directory durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// makeDir creates a directory with its parents.
func makeDir(path string) error {
	if ok, err := exists(path); ok || err != nil {
		return err
	}
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
