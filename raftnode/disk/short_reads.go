package disk

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/types"
)

const (
	libraryReadSize = 64 << 10
	shortReadSize   = 512 // enough for an entry with a few takes
)

// shortReads is a file system that reads little more of a log file than the entry that raft-wal wants.
//
// Workaround "raft-wal": it reads 64 KiB for each entry, although one with a single take has about 100 bytes. It accepts
// less if the file seems to end there, and reads again if it lacks a part of the entry.
type shortReads struct {
	types.VFS
	// on is set once the log is open. Before that, raft-wal reads the last batch, which may have 64 KiB, too.
	on atomic.Bool
}

func (s *shortReads) readAt(f io.ReaderAt, p []byte, offset int64) (int, error) {
	if len(p) == libraryReadSize && s.on.Load() {
		n, err := f.ReadAt(p[:shortReadSize], offset)
		// The second read of an entry of 64 KiB begins with its index and term. No term is 0, so that is no frame.
		if err == nil && frameAt(p, 0).kind == frameEntry {
			return n, io.EOF
		}
	}
	return f.ReadAt(p, offset)
}

func (s *shortReads) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := s.VFS.Create(dir, name, size)
	return shortWritable{f, s}, err
}

func (s *shortReads) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.VFS.OpenWriter(dir, name)
	return shortWritable{f, s}, err
}

func (s *shortReads) OpenReader(dir, name string) (types.ReadableFile, error) {
	f, err := s.VFS.OpenReader(dir, name)
	return shortReadable{f, s}, err
}

type shortWritable struct {
	types.WritableFile
	files *shortReads
}

func (f shortWritable) ReadAt(p []byte, offset int64) (int, error) {
	return f.files.readAt(f.WritableFile, p, offset)
}

type shortReadable struct {
	types.ReadableFile
	files *shortReads
}

func (f shortReadable) ReadAt(p []byte, offset int64) (int, error) {
	return f.files.readAt(f.ReadableFile, p, offset)
}
