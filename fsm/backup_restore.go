package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

// EncodeRestoreChunk returns an entry that carries one chunk of a restore; see [Machine.Split]. Chunk 0 is empty and
// begins the restore. The entry has no effect if the shard has the chunk already, or lacks an earlier one; see
// Stats.RestoreChunks.
//
// Restoring a backup takes two steps. First, its chunks are appended to each shard's log, where they have no
// effect yet. Then one entry, made by [EncodeRestoreEnd], replaces all buckets. From format 4 on, the time in between
// counts. Restore ids increase, and a newer restore discards the chunks of an older one.
func EncodeRestoreChunk(timestamp, id uint64, number int, chunk []byte) []byte {
	e := header.Begin(make([]byte, 0, header.Size+16+len(chunk)), kindRestoreChunk)
	e = binary.AppendUvarint(e, id)
	e = binary.AppendUvarint(e, uint64(number))
	e = append(e, chunk...)
	return header.Seal(e, timestamp)
}

// EncodeRestoreEnd returns an entry that ends a restore. If replace is true, its chunks become the state of the
// shard.
func EncodeRestoreEnd(timestamp, id uint64, replace bool) []byte {
	e := header.Begin(nil, kindRestoreEnd)
	e = binary.AppendUvarint(e, id)
	e = append(e, codec.FlagIf(replace, 1))
	return header.Seal(e, timestamp)
}

// pendingRestore is a restore from a backup that hasn't ended.
type pendingRestore struct {
	id     uint64 // 0 if there is none
	chunks [][]byte
}

// addChunk applies an entry made by [EncodeRestoreChunk]. lastFinished is the id of the last restore that replaced the
// buckets.
func (p *pendingRestore) addChunk(body []byte, lastFinished uint64) error {
	r := codec.NewReader(body)
	id, number := r.Uvarint(), r.Uvarint()
	switch {
	case r.Err() != nil:
		return codec.ErrMalformed
	case number == 0 && id > max(p.id, lastFinished):
		*p = pendingRestore{id: id}
	case number == uint64(len(p.chunks))+1 && id == p.id:
		p.chunks = append(p.chunks, bytes.Clone(r.Rest()))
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
	m.restore = pendingRestore{}
	if !replace {
		return nil
	}
	facts := m.store.Facts
	facts.LastRestore = id
	clear(facts.Cursors[:])

	sr := snapshotReader{state: m.newState()}
	start := facts.Now().ShiftTo(facts.Timestamp - timeSince(chunks, &facts))
	sr.state.store.Timestamp = start.Timestamp
	for _, chunk := range chunks {
		if err := sr.readChunk(chunk, start.Wall); err != nil {
			return err
		}
	}
	sr.finish()
	st := &sr.state
	st.store.Facts, st.webhook, st.restore = facts, m.webhook, pendingRestore{}
	sr.keepOutbox(m.outbox)
	if formats.ErasedSpans.In(facts.Format) {
		st.accounting.Erased = st.accounting.Erased.RestoredAt(facts.Now().Wall)
	}
	st.upgrade()
	m.state = *st
	return nil
}

// timeSince returns how many nanoseconds the state in the chunks has to catch up with a shard.
func timeSince(chunks [][]byte, shard *store.Facts) uint64 {
	if !formats.TimelyRestores.In(shard.Format) {
		return 0
	}
	since := shard.Timestamp // cluster time has no earlier moments
	for _, chunk := range chunks {
		if _, saved, err := openChunk(chunk); err == nil { // readChunk reports the error
			since = min(since, uint64(max(0, shard.Now().Wall-saved)))
		}
	}
	return since
}

// openChunk reads the first record of a chunk, and returns the chunk's time of day.
func openChunk(chunk []byte) (in *snapshot.Reader, wall int64, err error) {
	in, err = snapshot.NewReader(bytes.NewReader(chunk))
	if err != nil {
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
	facts := store.Facts{Timestamp: h.TimeNS}
	err = readMeta(codec.NewReader(meta), &facts)
	return in, facts.Now().Wall, err
}

// readChunk adds one chunk of a backup to the new state. wall is the time of day at the state's timestamp.
func (sr *snapshotReader) readChunk(chunk []byte, wall int64) error {
	in, saved, err := openChunk(chunk)
	if err != nil {
		return err
	}
	// A reservation must not give back tokens to a window that began after the backup was saved.
	sr.backupAge = uint64(max(0, wall-saved))
	sr.format = uint8(in.Header().Version)
	sr.store = store.Reader{Store: sr.state.store}
	sr.ledger = ledger.Reader{Ledger: sr.state.ledger, Now: sr.state.store.Timestamp, Merge: true, Format: sr.format}
	return in.Each(sr.readRecord)
}
