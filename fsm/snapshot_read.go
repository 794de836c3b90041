package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/internal/codec"
	"github.com/rlstore/rlstore/snapshot"
)

// LoadSnapshot replaces the state with a snapshot. If it fails, the state is unchanged.
//
// Checksums catch accidental damage, but a backup can be forged. So LoadSnapshot also rejects buckets and holds
// that the table can't store.
func (m *Machine) LoadSnapshot(r io.Reader) error {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return err
	}
	h := in.Header()
	want := snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest), Group: m.shard}
	if err := h.Check(want); err != nil {
		return err
	}
	sr := snapshotReader{state: m.newState()}
	sr.state.format, sr.state.index, sr.state.stamp = uint8(h.Version), h.Index, h.TimeNS
	sr.ledger = ledger.Reader{Ledger: sr.state.ledger, Now: h.TimeNS}
	if err := in.Each(sr.readRecord); err != nil {
		return err
	}
	sr.state.sets.upgrade(sr.state.format)
	sr.state.sets.removeUnused()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = sr.state
	m.broken = nil
	m.publishStats()
	return nil
}

// snapshotReader builds a state from the records of a snapshot.
type snapshotReader struct {
	state     state
	sets      []*limitSet      // by number
	session   *retries.Session // owner of the reply records that follow
	ledger    ledger.Reader
	backupAge uint64 // nanoseconds between saving a backup and restoring it

	droppedMessages int // the outboxes of a backup may not fit into one
}

func (sr *snapshotReader) readRecord(typ uint8, payload []byte) error {
	r := codec.NewReader(payload)
	var item func(*codec.Reader)
	switch typ {
	case recMeta:
		return sr.readMeta(r)
	case recLegacySet:
		return sr.readSet(payload, 1)
	case recFormat3Set:
		return sr.readSet(payload, 3)
	case recSet:
		return sr.readSet(payload, 4)
	case recParkedCursor:
		sr.state.parkedCursor = uint64(r.Number(0, 1<<table.HashBits-1))
		return r.End()
	case recSession:
		sr.session = sr.state.sessions.Load(r)
		return r.End()
	case recReply:
		if seq := r.Uvarint(); sr.session != nil {
			sr.state.sessions.SaveReply(sr.session, seq, r.Rest())
		}
		return nil
	case recRestore:
		sr.state.restore.lastFinished, sr.state.restore.id = r.Uvarint(), r.Uvarint()
		return r.End()
	case recErased:
		sr.state.erased = sr.state.erased.with(readErasedSpans(r)...)
		return r.End()
	case recTagsOverflowed:
		sr.state.tagsOverflowed = true
		return r.End()
	case recWebhook:
		return sr.readWebhook(r)
	case recChunk:
		sr.state.restore.chunks = append(sr.state.restore.chunks, bytes.Clone(payload))
		return nil
	case recBuckets:
		item = func(r *codec.Reader) { sr.readBucket(r, false) }
	case recParked:
		item = func(r *codec.Reader) { sr.readBucket(r, true) }
	case recLedger:
		item = sr.ledger.ReadItem
	case recRequestIDs:
		item = sr.readRequestID
	case recOutbox:
		item = sr.readMessage
	case recHolds:
		item = sr.readHold
	case recSettled:
		item = func(r *codec.Reader) { sr.state.settled.Load(r, sr.state.stamp) }
	default:
		return errors.New("the type is unknown")
	}
	for r.Len() > 0 {
		item(r)
	}
	return r.End()
}

func (sr *snapshotReader) readMeta(r *codec.Reader) error {
	st := &sr.state
	st.sweepCursor, st.owned.version = r.Uvarint(), r.Uvarint()
	for n := r.Uvarint(); n > 0 && r.Err() == nil; n-- {
		if err := st.owned.add(r.Fixed(2), r.Fixed(2), true); err != nil {
			return err
		}
	}
	st.wallOffset = r.Varint()
	if r.Len() > 0 {
		st.memoryLimit = int64(r.Uvarint())
	}
	return r.End()
}

func (sr *snapshotReader) readSet(encoded []byte, format uint8) error {
	e, err := sr.state.sets.intern(string(encoded), format)
	sr.sets = append(sr.sets, e.set)
	return err
}

// readRevision is the inverse of [edition.appendRevision]. s may be nil.
func readRevision(r *codec.Reader, s *limitSet) edition {
	switch {
	case s == nil:
		return edition{}
	case s.storesRevision():
		return edition{s, r.Uvarint()}
	}
	return edition{s, s.ownRevision}
}

// set returns the set with number n, or nil if there is none.
func (sr *snapshotReader) set(n uint64) *limitSet {
	if n >= uint64(len(sr.sets)) {
		return nil
	}
	return sr.sets[n]
}

// isStorable reports whether the table can store a bucket with this set and key.
func isStorable(s *limitSet, key string) bool {
	if s == nil || s.err.failed() || !validKeyLen(key) {
		return false
	}
	return !s.pooled || s.warnings == nil || validKeyLen(poolWarningKey(s.policyName))
}

func validKeyLen(key string) bool { return 1 <= len(key) && len(key) <= api.MaxKey }

func (sr *snapshotReader) readBucket(r *codec.Reader, parked bool) {
	b := bucket{edition: edition{set: sr.set(r.Uvarint())}, parked: parked}
	b.at.Stamp = sr.state.stamp - r.Uvarint()
	b.key = r.Text()
	if !isStorable(b.set, b.key) {
		r.Fail(codec.ErrMalformed)
		return
	}
	var buf [algorithm.MaxWords * wordSize]byte
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		words := binary.LittleEndian.AppendUint64(buf[:0], uint64(r.Varint()))
		for range l.Words() - 1 {
			words = binary.LittleEndian.AppendUint64(words, r.Uvarint())
		}
		l.Unpack(v, b.at.Stamp, words)
		if !l.Legacy {
			v.Excess = r.Number(0, algorithm.MaxBurst)
		}
	}
	if b.edition = readRevision(r, b.set); parked && isOverflowKey(b.key) {
		r.Fail(codec.ErrMalformed)
	}
	if r.Err() == nil {
		b.place.Hash = b.set.bucketHashOf(b.key)
		if isOverflowKey(b.key) && b.set.tally != nil {
			sr.state.mergeOverflowTally(&b)
		} else if isOverflowKey(b.key) {
			sr.state.mergeOverflow(&b)
		}
		sr.state.putRecord(&b)
	}
}

func (sr *snapshotReader) readRequestID(r *codec.Reader) {
	e := readRevision(r, sr.set(r.Fixed(4)))
	if e.set == nil {
		r.Fail(codec.ErrMalformed)
		return
	}
	e.set.refs++
	sr.state.requestIDs.Load(r, retries.Limits{SetID: e.set.id, Revision: e.revision})
}
