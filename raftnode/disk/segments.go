package disk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// segmentsFile lists the log files of a group.
const segmentsFile = "segments.json"

// segmentList is the types.MetaStore of a raft-wal: the list of its files, as JSON prefixed with
// a checksum.
//
// Workaround "raft-wal": when the list is loaded, it repairs what raft-wal v0.4.2 does not:
//
//   - A crash between sealing the last file and starting the next one, after which
//     raft-wal rejects every append with "segment is sealed". The next file is added.
//   - A write torn by a power cut, which has the same effect if it was sealing the file. Its
//     remains are overwritten with zeros.
//   - Damage in the last file, which raft-wal mistakes for a torn write: it would drop that
//     batch and everything after it. It is reported instead; see [isTorn].
//
// If syncs were deferred, the list may lack any number of files. Each is named after the one before it, so they are
// added in the same way.
type segmentList struct {
	files    FS
	dir      string
	unsynced bool // the end of the log may be in the kernel only
	holes    bool // any part of that end may be lost
}

func (s segmentList) path() string { return filepath.Join(s.dir, segmentsFile) }

func (s segmentList) CommitState(state types.PersistentState) error {
	b, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return s.files.ReplaceFile(s.path(), fmt.Appendf(nil, "%08x %s\n", crc32.Checksum(b, castagnoli), b))
}

// read returns the list without repairing anything.
func (s segmentList) read() (state types.PersistentState, err error) {
	b, err := s.files.ReadFile(s.path())
	if err != nil {
		return state, asDamage(err)
	}
	sum, list, _ := bytes.Cut(bytes.TrimSuffix(b, []byte("\n")), []byte(" "))
	if string(sum) != fmt.Sprintf("%08x", crc32.Checksum(list, castagnoli)) {
		return state, damageError{fmt.Errorf("%s: %w", s.path(), errChecksum)}
	}
	if err := json.Unmarshal(list, &state); err != nil {
		return state, damageError{fmt.Errorf("%s: %w", s.path(), err)}
	}
	return state, nil
}

func (s segmentList) Load(string) (types.PersistentState, error) {
	state, err := s.read()
	if err != nil || len(state.Segments) == 0 {
		return state, err
	}
	listed := len(state.Segments)
	if err := s.extend(&state, s.repair); err != nil {
		return state, err
	}
	if err := s.files.Sync(s.dir); err != nil { // the process may have crashed before it synced a new file's name
		return state, err
	}
	if len(state.Segments) == listed {
		return state, nil
	}
	return state, s.CommitState(state)
}

// extend adds the next file to a list for as long as the last one is full. visit gets each file that it reads.
func (s segmentList) extend(
	state *types.PersistentState, visit func(types.SegmentInfo, []byte, intactPrefix) error,
) error {
	for {
		last := &state.Segments[len(state.Segments)-1]
		b, err := s.files.ReadFile(filepath.Join(s.dir, segment.FileName(*last)))
		if errors.Is(err, os.ErrNotExist) {
			return nil // raft-wal creates it
		}
		if err != nil {
			return err
		}
		intact := readIntactPrefix(b)
		if err := visit(*last, b, intact); err != nil || intact.indexOffset == 0 {
			return err
		}
		last.SealTime = time.Now()
		last.MaxIndex = last.BaseIndex + intact.entries - 1
		last.IndexStart = intact.indexOffset
		state.Segments = append(state.Segments, types.SegmentInfo{
			ID: state.NextSegmentID, BaseIndex: last.MaxIndex + 1, MinIndex: last.MaxIndex + 1,
			Codec: last.Codec, SizeLimit: last.SizeLimit, CreateTime: time.Now(),
		})
		state.NextSegmentID++
	}
}

// repair overwrites what is left of unfinished writes in a file with the content b, and puts the rest on disk.
func (s segmentList) repair(info types.SegmentInfo, b []byte, intact intactPrefix) error {
	name, rest := segment.FileName(info), b[intact.end:]
	if isZero(rest) && !s.unsynced {
		return s.files.Sync(filepath.Join(s.dir, name)) // the process may have died between a write and its sync
	}
	if !isTorn(rest, intact.end, s.holes) {
		return damageError{fmt.Errorf("%s: damaged after entry %d",
			filepath.Join(s.dir, name), info.BaseIndex+intact.entries-1)}
	}
	f, err := s.files.OpenWriter(s.dir, name)
	if err != nil {
		return err
	}
	clear(rest)
	_, err = f.WriteAt(b, 0) // all of it: after a failed sync, the kernel takes unwritten pages for written
	return errors.Join(err, f.Sync(), f.Close())
}

// GetStable and SetStable are never called: terms and votes are elsewhere.
func (s segmentList) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

func (s segmentList) SetStable(_, _ []byte) error { return errors.ErrUnsupported }

func (s segmentList) Close() error { return nil }
