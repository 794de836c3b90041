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
type segmentList struct{ dir string }

func (s segmentList) path() string { return filepath.Join(s.dir, segmentsFile) }

func (s segmentList) CommitState(state types.PersistentState) error {
	b, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return replaceFile(s.path(), fmt.Appendf(nil, "%08x %s\n", crc32.Checksum(b, castagnoli), b))
}

// read returns the list without repairing anything.
func (s segmentList) read() (state types.PersistentState, err error) {
	b, err := os.ReadFile(s.path())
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
	last := &state.Segments[len(state.Segments)-1]
	intact, err := s.repairLast(*last)
	if err != nil || intact.indexOffset == 0 {
		return state, err
	}
	last.SealTime = time.Now()
	last.MaxIndex = last.BaseIndex + intact.entries - 1
	last.IndexStart = intact.indexOffset
	next := types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last.MaxIndex + 1, MinIndex: last.MaxIndex + 1,
		Codec: last.Codec, SizeLimit: last.SizeLimit, CreateTime: time.Now(),
	}
	state.NextSegmentID++
	state.Segments = append(state.Segments, next)
	return state, s.CommitState(state)
}

// repairLast reads the last file and overwrites what is left of a torn write.
func (s segmentList) repairLast(info types.SegmentInfo) (intact intactPrefix, err error) {
	path := filepath.Join(s.dir, segment.FileName(info))
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return intact, nil // raft-wal creates it
	}
	if err != nil {
		return intact, err
	}
	intact = readIntactPrefix(b)
	rest := b[intact.end:]
	if isZero(rest) {
		return intact, SyncDir(s.dir) // the process may have crashed before it synced a new file's name
	}
	if !isTorn(rest, intact.end) {
		return intact, damageError{fmt.Errorf("%s: damaged after entry %d", path, info.BaseIndex+intact.entries-1)}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return intact, err
	}
	clear(rest)
	_, err = f.WriteAt(rest, int64(intact.end))
	return intact, errors.Join(err, f.Sync(), f.Close())
}

// GetStable and SetStable are never called: terms and votes are elsewhere.
func (s segmentList) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

func (s segmentList) SetStable(_, _ []byte) error { return errors.ErrUnsupported }

func (s segmentList) Close() error { return nil }
