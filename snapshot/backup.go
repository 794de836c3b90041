package snapshot

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
)

// A backup is a file of kind [KindBackup] that contains other files, one for each Raft group. Its own
// header holds the time of day in nanoseconds since 1970. Its records are:
//
//	1 begins a file: u32 number of the group
//	2 the next bytes of the file
const (
	backupVersion = 1

	recFile  = 1
	recBytes = 2
)

// BackupWriter writes a backup.
type BackupWriter struct{ w *Writer }

// NewBackupWriter starts a backup. now is the time of day in nanoseconds since 1970.
func NewBackupWriter(w io.Writer, now int64) *BackupWriter {
	return &BackupWriter{NewWriter(w, Header{Kind: KindBackup, Version: backupVersion, TimeNS: uint64(now)})}
}

// Add writes the snapshot of a group. It always calls file.WriteTo, which may have something to release.
func (b *BackupWriter) Add(group uint32, file io.WriterTo) error {
	beginErr := b.w.Record(recFile, binary.LittleEndian.AppendUint32(nil, group))
	_, err := file.WriteTo(byteRecords{b.w})
	return cmp.Or(beginErr, err)
}

// Close completes the backup. Without it, the backup is corrupt.
func (b *BackupWriter) Close() error { return b.w.Close() }

// byteRecords writes each piece of a file as a record.
type byteRecords struct{ w *Writer }

func (r byteRecords) Write(p []byte) (int, error) {
	if err := r.w.Record(recBytes, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// ReadBackup calls visit for each file in a backup, in order. It returns the time of day
// at which the backup was written. A backup may turn out to be incomplete at its very end, so don't use what
// visit has read until ReadBackup succeeds.
func ReadBackup(r io.Reader, visit func(group uint32, file io.Reader) error) (written int64, err error) {
	in, err := NewReader(r)
	if err != nil {
		return 0, err
	}
	h := in.Header()
	if h.Kind != KindBackup {
		return 0, errors.New("snapshot: this is the snapshot of a single shard, not a backup")
	}
	if err := h.Check(Header{Kind: KindBackup, Version: backupVersion}); err != nil {
		return 0, err
	}
	f := fileReader{in: in}
	for f.skip(); f.err == nil; f.skip() {
		if len(f.rest) != 4 {
			return 0, corrupt(in.offset, "a file in the backup has no number")
		}
		group := binary.LittleEndian.Uint32(f.rest)
		f.rest, f.ended = nil, false
		if err := visit(group, &f); err != nil {
			return 0, err
		}
	}
	if f.err != io.EOF {
		return 0, f.err
	}
	return int64(h.TimeNS), nil
}

// fileReader reads the files of a backup in sequence.
type fileReader struct {
	in    *Reader
	rest  []byte // unread bytes of the current record
	ended bool   // the current record starts the next file
	err   error  // first error from in
}

// Read returns io.EOF at the end of the current file.
func (f *fileReader) Read(p []byte) (int, error) {
	for len(f.rest) == 0 && !f.ended && f.err == nil {
		var typ uint8
		typ, f.rest, f.err = f.in.Next()
		f.ended = typ == recFile
		if f.err == nil && !f.ended && typ != recBytes {
			f.err = corrupt(f.in.offset, "the backup has a record of an unknown type")
		}
	}
	if f.err != nil {
		return 0, f.err
	}
	if f.ended {
		return 0, io.EOF
	}
	n := copy(p, f.rest)
	f.rest = f.rest[n:]
	return n, nil
}

// skip discards the rest of the current file.
func (f *fileReader) skip() { _, _ = io.Copy(io.Discard, f) }
