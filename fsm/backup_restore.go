package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/snapshot"
)

// EncodeRestoreChunk returns an entry that carries one chunk of a restore; see [Machine.Split]. Chunk 0 is empty and
// begins the restore. The entry has no effect if the shard has the chunk already, or lacks an earlier one; see
// Stats.RestoreChunks.
//
// Restoring a backup takes two steps. First, its chunks are appended to each shard's log, where they have no
// effect yet. Then one entry, made by [EncodeRestoreEnd], replaces all buckets. From format 4 on, the time in between
// counts. Restore ids increase, and a newer restore discards the chunks of an older one.
func EncodeRestoreChunk(stamp, id uint64, number int, chunk []byte) []byte {
	e := header.Begin(make([]byte, 0, header.Size+16+len(chunk)), kindRestoreChunk)
	e = binary.AppendUvarint(e, id)
	e = binary.AppendUvarint(e, uint64(number))
	e = append(e, chunk...)
	return header.Seal(e, stamp)
}

// EncodeRestoreEnd returns an entry that ends a restore. If replace is true, its chunks become the state of the
// shard.
func EncodeRestoreEnd(stamp, id uint64, replace bool) []byte {
	e := header.Begin(nil, kindRestoreEnd)
	e = binary.AppendUvarint(e, id)
	e = append(e, codec.FlagIf(replace, 1))
	return header.Seal(e, stamp)
}

// restoreState tracks restores from a backup.
type restoreState struct {
	lastFinished uint64 // id of the last restore that replaced the buckets
	id           uint64 // id of the restore in progress, or 0
	chunks       [][]byte
}

// addChunk applies an entry made by [EncodeRestoreChunk].
func (rs *restoreState) addChunk(body []byte) error {
	r := codec.NewReader(body)
	id, number := r.Uvarint(), r.Uvarint()
	switch {
	case r.Err() != nil:
		return codec.ErrMalformed
	case number == 0 && id > max(rs.id, rs.lastFinished):
		rs.id, rs.chunks = id, nil
	case number == uint64(len(rs.chunks))+1 && id == rs.id:
		rs.chunks = append(rs.chunks, bytes.Clone(r.Rest()))
	}
	return nil
}

// applyRestoreEnd applies an entry made by [EncodeRestoreEnd].
func (m *Machine) applyRestoreEnd(body []byte) error {
	r := codec.NewReader(body)
	id := r.Uvarint()
	replace := r.Byte() != 0
	if err := r.End(); err != nil || id != m.restore.id || id == 0 {
		return err
	}
	chunks := m.restore.chunks
	m.restore.id, m.restore.chunks = 0, nil
	if !replace {
		return nil
	}
	m.restore.lastFinished = id
	sr := snapshotReader{state: m.newState()}
	start := m.moment().ShiftTo(m.stamp - m.timeSince(chunks))
	sr.state.stamp = start.Stamp
	for _, chunk := range chunks {
		if err := sr.readChunk(chunk, start.Wall); err != nil {
			return err
		}
	}
	sr.state.metadata = m.metadata
	sr.keepOutbox(m.outbox)
	sr.state.sweepCursor, sr.state.parkedCursor = 0, 0
	if m.format >= 4 {
		sr.state.erased = sr.state.erased.restoredAt(m.moment().Wall)
	}
	sr.state.upgrade()
	m.state = sr.state
	return nil
}

// timeSince returns how many nanoseconds the state in the chunks has to catch up. In formats 1 to 3, it stood still.
func (m *Machine) timeSince(chunks [][]byte) uint64 {
	if m.format < 4 {
		return 0
	}
	since := m.stamp // cluster time has no earlier moments
	for _, chunk := range chunks {
		var sr snapshotReader
		if _, saved, err := sr.openChunk(chunk); err == nil { // readChunk reports the error
			since = min(since, uint64(max(0, m.moment().Wall-saved)))
		}
	}
	return since
}

// openChunk reads the first record of a chunk, and returns the chunk's time of day.
func (sr *snapshotReader) openChunk(chunk []byte) (in *snapshot.Reader, wall int64, err error) {
	if in, err = snapshot.NewReader(bytes.NewReader(chunk)); err != nil {
		return nil, 0, err
	}
	h := in.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest)}); err != nil {
		return nil, 0, err
	}
	typ, meta, err := in.Next()
	if err != nil || typ != recMeta {
		return nil, 0, errors.Join(err, errors.New("a chunk doesn't begin with its time"))
	}
	err = sr.readRecord(typ, meta)
	return in, momentAt(h.TimeNS, sr.state.wallOffset).Wall, err
}

// readChunk adds one chunk of a backup to the new state. wall is the time of day at the state's stamp.
func (sr *snapshotReader) readChunk(chunk []byte, wall int64) error {
	in, saved, err := sr.openChunk(chunk)
	if err != nil {
		return err
	}
	// A reservation must not give back tokens to a window that began after the backup was saved.
	sr.backupAge = uint64(max(0, wall-saved))
	sr.sets, sr.ledger = nil, ledger.Reader{Ledger: sr.state.ledger, Now: sr.state.stamp, Merge: true}
	return in.Each(sr.readRecord)
}

// mergeOverflow handles an overflow bucket that an earlier chunk has already stored. b replaces it and keeps the
// lower of the two levels for each limit.
func (st *state) mergeOverflow(b *bucket) {
	b.place = st.findRecord(b.set, b.key, b.place.Hash)
	var old bucket
	if !b.place.Found || old.unpack(st.table.Get(b.place), &st.sets, st.stamp) != Intact {
		return
	}
	if old.set.format != b.set.format { // the backup was saved while the shards switched formats
		return
	}
	for i := range b.set.limits {
		if lim := &b.set.limits[i]; lim.Left(old.levels[i], b.at.Stamp) < lim.Left(b.levels[i], b.at.Stamp) {
			b.levels[i] = old.levels[i]
		}
	}
}
