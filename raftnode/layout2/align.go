package layout2

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/snapshot"
)

// keyUnaligned is stored with the votes of a migrated shard. Its value is 1 until this node has led the shard.
var keyUnaligned = []byte("Layout2Unaligned")

const (
	// restoreID is free, because the id of a real restore is a revision of the catalog after the first.
	restoreID = 1

	recRestore = 9 // these two records end a snapshot
	recChunk   = 10
	// recFormat3Set appears if the upgrade was finalized before a leader of the shard had finished.
	recFormat3Set = 11

	chunkBytes = 256 << 10
	// maxSetBytes keeps a chunk well below snapshot.MaxRecord. Each chunk repeats all sets of the shard.
	maxSetBytes = 4 << 20
)

// Align gives all replicas of a migrated shard the leader's state, unless an earlier leader has done so. It does
// nothing for other groups. Call it on a new leader that has applied all earlier entries and doesn't serve yet.
// commit must commit an entry, or fail if the leadership was lost since Align began.
//
// The state travels through the log like a restored backup, but with its request ids, sessions and leases. It takes
// effect with the last entry, so after a failure the next leader starts over.
func Align(
	votes raft.StableStore, capture func() snapshot.Capture, commit func([]byte) error, logger *slog.Logger,
) error {
	if unaligned, _ := votes.GetUint64(keyUnaligned); unaligned == 0 { // the error means that there is no such key
		return nil
	}
	entries, err := alignmentEntries(capture())
	if err != nil {
		logger.Error("could not copy the migrated state to the other replicas", "error", err)
		return err
	}
	for _, e := range entries {
		if err := commit(e); err != nil {
			return err
		}
	}
	if len(entries) > 0 {
		logger.Info("copied the migrated state to all replicas", "entries", len(entries))
	}
	return votes.SetUint64(keyUnaligned, 0)
}

// alignmentEntries returns the entries that give any replica the captured state, or none if that state already comes
// from a restore. They have the state's own timestamp, so no time passes. It releases the capture.
func alignmentEntries(c snapshot.Capture) ([][]byte, error) {
	defer c.Release()
	var file bytes.Buffer
	if _, err := c.WriteTo(&file); err != nil {
		return nil, err
	}
	in, err := snapshot.NewReader(&file)
	if err != nil {
		return nil, err
	}
	s := splitter{header: in.Header()}
	s.header.Group = 0 // a chunk belongs to no shard
	if err := in.Each(s.add); err != nil || s.restored {
		return nil, err
	}
	if s.commonBytes > maxSetBytes {
		return nil, fmt.Errorf("its keys use %d different lists of limits, which take more than %d MiB; "+
			"run the old version without takes until some of these buckets are full again",
			len(s.common)-1, maxSetBytes>>20)
	}
	if err := s.flush(); err != nil {
		return nil, err
	}
	timestamp := s.header.TimeNS
	entries := [][]byte{
		fsm.EncodeClock(timestamp, int64(timestamp)+s.wallOffset), // a restore keeps each replica's time of day
		fsm.EncodeRestoreEnd(timestamp, restoreID, false),         // discards the chunks of an earlier leader
		fsm.EncodeRestoreChunk(timestamp, restoreID, 0, nil),
	}
	for i, chunk := range s.chunks {
		entries = append(entries, fsm.EncodeRestoreChunk(timestamp, restoreID, i+1, chunk))
	}
	return append(entries, fsm.EncodeRestoreEnd(timestamp, restoreID, true)), nil
}

// splitter splits a snapshot into chunks. Each is a snapshot with the meta record, all sets, and some other records.
type splitter struct {
	header     snapshot.Header
	wallOffset int64
	restored   bool

	common, own           []record // for every chunk, and for the next one
	commonBytes, ownBytes int
	chunks                [][]byte
}

type record struct {
	typ     uint8
	payload []byte
}

func (s *splitter) add(typ uint8, payload []byte) error {
	r := codec.NewReader(payload)
	switch typ {
	case recRestore:
		s.restored = r.Uvarint() != 0
	case recChunk:
	case recMeta:
		copyUvarints(nil, r, 2)
		r.Bytes(4 * r.Uvarint())
		s.wallOffset = r.Varint()
		fallthrough
	case recSet, recFormat3Set:
		s.common, s.commonBytes = append(s.common, record{typ, bytes.Clone(payload)}), s.commonBytes+len(payload)
	default:
		s.own, s.ownBytes = append(s.own, record{typ, bytes.Clone(payload)}), s.ownBytes+len(payload)
		if s.ownBytes >= max(chunkBytes, s.commonBytes) { // so that repeating the sets at most doubles the size
			return s.flush()
		}
	}
	return r.Err()
}

func (s *splitter) flush() error {
	var chunk bytes.Buffer
	w := snapshot.NewWriter(&chunk, s.header)
	for _, r := range slices.Concat(s.common, s.own) {
		_ = w.Record(r.typ, r.payload) // Close returns its error
	}
	err := w.Close()
	s.chunks, s.own, s.ownBytes = append(s.chunks, chunk.Bytes()), nil, 0
	return err
}
