package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/snapshot"
)

// A restore first loads its parts into the log of each shard. They change nothing until another entry
// replaces all buckets, which are then as of that entry: they don't refill while the parts are loaded.
//
// Restores have ids that increase. A newer one replaces the parts of an older one.
//
// Kind 6, part:
//
//	uvarint  id of the restore
//	uvarint  number of the part; 0 begins the restore and is empty
//	         a snapshot, see [Buckets.Split]
//
// Kind 7, restore: ends the restore in progress, if it has this id.
//
//	uvarint  id of the restore
//	u8       1 replaces all buckets, 0 only forgets the parts

// EncodePart returns an entry with a part of a restore. Nothing happens if the part is loaded already, or
// if one before it is missing; see Stats.Parts.
func EncodePart(stamp, id uint64, number int, part []byte) []byte {
	e := header.Begin(make([]byte, 0, header.Size+16+len(part)), kindPart)
	e = binary.AppendUvarint(e, id)
	e = binary.AppendUvarint(e, uint64(number))
	e = append(e, part...)
	return header.Seal(e, stamp)
}

// EncodeRestore returns an entry that ends a restore. If replace is true, its parts become the state of the
// shard.
func EncodeRestore(stamp, id uint64, replace bool) []byte {
	e := header.Begin(nil, kindRestore)
	e = binary.AppendUvarint(e, id)
	if replace {
		e = append(e, 1)
	} else {
		e = append(e, 0)
	}
	return header.Seal(e, stamp)
}

// loading is the restore in progress.
type loading struct {
	restored uint64 // id of the last one that replaced the buckets
	id       uint64 // 0 if there is none
	parts    [][]byte
}

func (l *loading) add(body []byte) error {
	r := reader{b: body}
	id, number := r.uvarint(), r.uvarint()
	switch {
	case r.bad:
		return errShort
	case number == 0 && id > max(l.id, l.restored):
		l.id, l.parts = id, nil
	case number == uint64(len(l.parts))+1 && id == l.id:
		l.parts = append(l.parts, bytes.Clone(r.b))
	}
	return nil
}

// restoreParts applies an entry of [EncodeRestore].
func (m *Buckets) restoreParts(body []byte) error {
	r := reader{b: body}
	id, replace := r.uvarint(), r.fixed(1) != 0
	if err := r.end(); err != nil || id != m.loading.id || id == 0 {
		return err
	}
	parts := m.loading.parts
	m.loading.id, m.loading.parts = 0, nil
	if !replace {
		return nil
	}
	m.loading.restored = id
	l := snapshotReader{state: newState()}
	l.state.quota.Total, l.state.stamp = m.quota.Total, m.stamp
	for _, part := range parts {
		if err := l.part(part, m.at.wall); err != nil {
			return err
		}
	}
	l.state.index, l.state.owned, l.state.offset, l.state.maxMemory = m.index, m.owned, m.offset, m.maxMemory
	l.state.format, l.state.loading = m.format, m.loading
	m.state = l.state
	return nil
}

// part loads a part of a restore. wall is the time of day.
func (l *snapshotReader) part(part []byte, wall int64) error {
	sr, err := snapshot.NewReader(bytes.NewReader(part))
	if err != nil {
		return err
	}
	h := sr.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest)}); err != nil {
		return err
	}
	typ, meta, err := sr.Next()
	if err != nil || typ != recMeta {
		return errors.Join(err, errors.New("a part doesn't begin with its time"))
	}
	if err := l.record(typ, meta); err != nil {
		return err
	}
	// A reservation must not give back tokens to a window that began after the save.
	saved := moment{now: h.TimeNS, wall: clampWall(int64(min(h.TimeNS, maxWall)) + l.state.offset)}
	l.paused, l.sets = uint64(max(0, wall-saved.wall)), nil
	return l.read(sr)
}

// merge returns the place of a bucket in the new state. Several parts may have the same overflow bucket.
// Then b gets the fewest tokens of each limit.
func (l *snapshotReader) merge(b *bucket, hash uint64, key string) place {
	if key[0] != overflowMark {
		return place{}
	}
	st := &l.state
	where := st.table.find(hash, b.set.keyspace, key, &st.sets)
	var old bucket
	if !where.found || old.load(st.table.record(hash, where), &st.sets, st.stamp) != ResetNone {
		return where
	}
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.left(old.levels[i], b.at.now) < l.left(b.levels[i], b.at.now) {
			b.levels[i] = old.levels[i]
		}
	}
	return where
}

func (c *Capture) loadingRecords(w *snapshot.Writer) {
	l := &c.st.loading
	if l.id == 0 && l.restored == 0 {
		return
	}
	w.Record(recLoading, binary.AppendUvarint(binary.AppendUvarint(nil, l.restored), l.id))
	for _, part := range l.parts {
		w.Record(recPart, part)
	}
}
