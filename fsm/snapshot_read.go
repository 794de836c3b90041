package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/snapshot"
)

// Restore replaces the state with a snapshot. If it fails, the state is unchanged.
//
// Checksums catch accidental damage, but a backup can be forged. So Restore also rejects buckets and holds
// that the table can't store.
func (m *Machine) Restore(r io.Reader) error {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return err
	}
	h := in.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest), Shard: m.shard}); err != nil {
		return err
	}
	sr := snapshotReader{state: newState()}
	sr.state.format, sr.state.index, sr.state.stamp = uint8(h.Version), h.Index, h.TimeNS
	sr.state.quota.Total = m.quota.Total // tests lower it
	if err := sr.readAll(in); err != nil {
		return err
	}
	sr.state.sets.collect()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = sr.state
	m.broken = nil
	m.publish()
	return nil
}

func (sr *snapshotReader) readAll(in *snapshot.Reader) error {
	for {
		typ, payload, err := in.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := sr.readRecord(typ, payload); err != nil {
			return fmt.Errorf("fsm: the snapshot of shard %d has a bad record of type %d: %w", in.Header().Shard, typ, err)
		}
	}
}

// snapshotReader builds a state from the records of a snapshot.
type snapshotReader struct {
	state     state
	sets      []*limitSet // by number
	session   *session    // owner of the reply records that follow
	res       api.Result
	backupAge uint64 // nanoseconds between saving a backup and restoring it
}

func (sr *snapshotReader) readRecord(typ uint8, payload []byte) error {
	r := reader{b: payload}
	var item func(*reader)
	switch typ {
	case recMeta:
		return sr.readMeta(&r)
	case recSet:
		s, err := sr.state.sets.intern(string(payload))
		sr.sets = append(sr.sets, s)
		return err
	case recSession:
		s := &session{}
		copy(s.id[:], r.bytes(16))
		s.lastUsed, s.acked = r.uvarint(), r.uvarint()
		if len(r.b) > 0 {
			s.caller = r.fixed(8)
		}
		sr.session = s
		sr.state.sessions.add(s)
		return r.end()
	case recReply:
		if seq := r.uvarint(); sr.session != nil {
			sr.state.sessions.store(sr.session, seq, r.b)
		}
		return nil
	case recRestore:
		sr.state.backup.restored, sr.state.backup.id = r.uvarint(), r.uvarint()
		return r.end()
	case recPart:
		sr.state.backup.parts = append(sr.state.backup.parts, bytes.Clone(payload))
		return nil
	case recBuckets:
		item = sr.readBucket
	case recDedup:
		item = sr.readRequestID
	case recHolds:
		item = sr.readHold
	case recSettled:
		item = sr.readSettledHold
	default:
		return errors.New("the type is unknown")
	}
	for len(r.b) > 0 {
		item(&r)
	}
	return r.end()
}

func (sr *snapshotReader) readMeta(r *reader) error {
	st := &sr.state
	st.sweepCursor, st.owned.version = r.uvarint(), r.uvarint()
	for n := r.uvarint(); n > 0 && !r.bad; n-- {
		if err := st.owned.add(r.fixed(2), r.fixed(2), true); err != nil {
			return err
		}
	}
	st.wallOffset = r.varint()
	if len(r.b) > 0 {
		st.maxMemory = int64(r.uvarint())
	}
	return r.end()
}

// set returns the set with number n, or nil if there is none.
func (sr *snapshotReader) set(n uint64) *limitSet {
	if n >= uint64(len(sr.sets)) {
		return nil
	}
	return sr.sets[n]
}

// storable reports whether the table can store a bucket with this set and key.
func storable(s *limitSet, key string) bool {
	if s == nil || s.err.failed() || !validKeyLen(key) {
		return false
	}
	return !s.pooled || s.warnings == nil || validKeyLen(poolWarningKey(s.name))
}

func (sr *snapshotReader) readBucket(r *reader) {
	b := bucket{set: sr.set(r.uvarint())}
	b.at.Now = sr.state.stamp - r.uvarint()
	key := r.text()
	if !storable(b.set, key) {
		r.fail()
		return
	}
	for i := range b.set.limits {
		b.levels[i] = algorithm.Level{Tokens: r.varint(), Extra: r.uvarint()}
		if b.set.limits[i].Algorithm == api.SlidingWindow {
			b.levels[i].Next = r.uvarint()
		}
	}
	if !r.bad {
		hash := b.set.bucketHash(api.Hash(key))
		sr.state.table.put(hash, sr.mergeOverflow(&b, hash, key), key, &b, &sr.state.sets)
	}
}

func (sr *snapshotReader) readRequestID(r *reader) {
	size := decodeDedupRecord(r.b, &sr.res)
	rec := bytes.Clone(r.bytes(uint64(size)))
	if size == 0 {
		r.fail()
		return
	}
	s := sr.set(uint64(binary.LittleEndian.Uint32(rec)))
	if s == nil {
		r.fail()
		return
	}
	binary.LittleEndian.PutUint32(rec, s.id)
	s.refs++
	sr.state.dedup.appendRecord(rec, hashID(string(requestIDOf(rec)), callerOf(rec)), sr.res.Commit.TimeNS)
}
