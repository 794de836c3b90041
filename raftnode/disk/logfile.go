package disk

import (
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/types"
)

// A log file is allocated in advance, but a file system still notes the first write to each block in its journal. So
// small writes are preceded by zeros, and share one commit. Large ones aren't, because that would double their bytes.
const (
	smallWrite = 16 << 10
	zerosAhead = 256 << 10
)

// zeroPage is the most that one call writes. After a larger write, Linux keeps its pages together, and counts all of
// them as written at each append.
var zeroPage [4096]byte

// logFile is a file of raft-wal, for which an append and its sync usually cost one write of the device.
type logFile struct {
	*os.File
	size      int64 // that is allocated; all of it after the last write reads as zeros
	zeroed    int64 // the end of the zeros that this process has written
	wasSynced bool  // and so was its directory
}

func (o osFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := o.VFS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return o.OpenWriter(dir, name)
}

// OpenWriter returns a file in which a write may erase what follows it.
func (osFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return &logFile{File: f, size: info.Size()}, nil
}

// Delete doesn't sync the directory, because raft-wal holds up all appends meanwhile. If a log file comes back after a
// crash, raft-wal deletes it again.
func (osFiles) Delete(dir, name string) error { return os.Remove(filepath.Join(dir, name)) }

func (f *logFile) WriteAt(b []byte, offset int64) (int, error) {
	end := offset + int64(len(b))
	if f.wasSynced && len(b) < smallWrite && f.zeroed < end { // deferred syncs would gain nothing
		if err := f.writeZeros(end, min(end+zerosAhead, f.size)); err != nil {
			return 0, err
		}
	}
	return f.File.WriteAt(b, offset)
}

func (f *logFile) writeZeros(from, to int64) error {
	for f.zeroed = from; f.zeroed < to; {
		n, err := f.File.WriteAt(zeroPage[:min(int64(len(zeroPage)), to-f.zeroed)], f.zeroed)
		if err != nil {
			return err
		}
		f.zeroed += int64(n)
	}
	return nil
}

func (f *logFile) Sync() error {
	if err := syncData(f.File); err != nil || f.wasSynced {
		return err
	}
	err := SyncDir(filepath.Dir(f.Name()))
	f.wasSynced = err == nil
	return err
}
