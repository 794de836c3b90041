package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/snapshot"
)

// Restore replaces the state with that of a snapshot. If it fails, the old state stays.
//
// The checksums show that the file is what a machine wrote. So Restore only checks that it can
// decode it.
func (m *Buckets) Restore(r io.Reader) error {
	sr, err := snapshot.NewReader(r)
	if err != nil {
		return err
	}
	h := sr.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest), Shard: m.shard}); err != nil {
		return err
	}
	l := snapshotReader{state: newState()}
	l.state.format, l.state.index, l.state.stamp = uint8(h.Version), h.Index, h.TimeNS
	l.state.quota.Total = m.quota.Total // tests lower it
	if err := l.read(sr); err != nil {
		return err
	}
	l.state.sets.collect()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = l.state
	m.broken = nil
	m.publish()
	return nil
}

// read reads all records.
func (l *snapshotReader) read(sr *snapshot.Reader) error {
	for {
		typ, payload, err := sr.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := l.record(typ, payload); err != nil {
			return fmt.Errorf("fsm: the snapshot of shard %d has a bad record of type %d: %w", sr.Header().Shard, typ, err)
		}
	}
}

// snapshotReader builds a state from the records of a snapshot.
type snapshotReader struct {
	state   state
	sets    []*set   // by number
	session *session // of the next answers
	res     api.Result
	paused  uint64 // nanoseconds between the save and the restore of a part
}

func (l *snapshotReader) record(typ uint8, payload []byte) error {
	r := reader{b: payload}
	var item func(*reader)
	switch typ {
	case recMeta:
		return l.meta(&r)
	case recSet:
		s, err := l.state.sets.intern(string(payload))
		l.sets = append(l.sets, s)
		return err
	case recSession:
		s := &session{}
		copy(s.id[:], r.bytes(16))
		s.last, s.acked = r.uvarint(), r.uvarint()
		if len(r.b) > 0 {
			s.caller = r.fixed(8)
		}
		l.session = l.state.sessions.add(s).session
		return r.end()
	case recAnswer:
		if seq := r.uvarint(); l.session != nil {
			l.state.sessions.store(l.session, seq, r.b)
		}
		return nil
	case recLoading:
		l.state.loading.restored, l.state.loading.id = r.uvarint(), r.uvarint()
		return r.end()
	case recPart:
		l.state.loading.parts = append(l.state.loading.parts, bytes.Clone(payload))
		return nil
	case recBuckets:
		item = l.bucket
	case recDedup:
		item = l.requestID
	case recHolds:
		item = l.hold
	case recSettled:
		item = l.settledHold
	default:
		return errors.New("the type is unknown")
	}
	for len(r.b) > 0 {
		item(&r)
	}
	return r.end()
}

func (l *snapshotReader) meta(r *reader) error {
	st := &l.state
	st.cursor, st.owned.version = r.uvarint(), r.uvarint()
	for n := r.uvarint(); n > 0 && !r.bad; n-- {
		if err := st.owned.add(r.fixed(2), r.fixed(2), true); err != nil {
			return err
		}
	}
	st.offset = r.varint()
	if len(r.b) > 0 {
		st.maxMemory = int64(r.uvarint())
	}
	return r.end()
}

// set returns the set with number n, or nil if there is none.
func (l *snapshotReader) set(n uint64) *set {
	if n >= uint64(len(l.sets)) {
		return nil
	}
	return l.sets[n]
}

func (l *snapshotReader) bucket(r *reader) {
	b := bucket{set: l.set(r.uvarint())}
	if b.set == nil {
		r.fail()
		return
	}
	b.at.now = l.state.stamp - r.uvarint()
	key := r.text()
	for i := range b.set.limits {
		b.levels[i] = level{tokens: r.varint(), extra: r.uvarint()}
		if b.set.limits[i].algorithm == api.SlidingWindow {
			b.levels[i].next = r.uvarint()
		}
	}
	if !r.bad {
		hash := b.set.bucketHash(api.Hash(key))
		l.state.table.put(hash, l.merge(&b, hash, key), key, &b, &l.state.sets)
	}
}

func (l *snapshotReader) requestID(r *reader) {
	size := decodeRemembered(r.b, &l.res)
	rec := bytes.Clone(r.bytes(uint64(size)))
	if size == 0 {
		r.fail()
		return
	}
	s := l.set(uint64(binary.LittleEndian.Uint32(rec)))
	if s == nil {
		r.fail()
		return
	}
	binary.LittleEndian.PutUint32(rec, s.id)
	s.refs++
	id := rec[dedupHead+1 : dedupHead+1+int(rec[dedupHead])]
	l.state.dedup.append(rec, hashID(string(id), callerOf(rec)), l.res.Commit.TimeNS)
}
