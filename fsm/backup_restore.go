package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/snapshot"
)

// EncodePart returns an entry that carries one part of a restore; see [Machine.Split]. Part 0 is empty and begins
// the restore. The entry has no effect if the shard has the part already, or lacks an earlier one; see
// Stats.RestoreParts.
//
// Restoring a backup takes two steps. First, its parts are appended to each shard's log, where they have no
// effect yet. Then one entry, made by [EncodeRestore], replaces all buckets. They resume from that entry's stamp, so
// they don't refill during the upload. Restore ids increase, and a newer restore discards the parts of an older one.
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
	e = append(e, flagIf(replace, 1))
	return header.Seal(e, stamp)
}

// backupRestore tracks restores from a backup.
type backupRestore struct {
	restored uint64 // id of the last restore that replaced the buckets
	id       uint64 // of the restore in progress, or 0
	parts    [][]byte
}

// addPart applies an entry made by [EncodePart].
func (br *backupRestore) addPart(body []byte) error {
	r := wire.NewReader(body)
	id, number := r.Uvarint(), r.Uvarint()
	switch {
	case r.Err() != nil:
		return wire.ErrMalformed
	case number == 0 && id > max(br.id, br.restored):
		br.id, br.parts = id, nil
	case number == uint64(len(br.parts))+1 && id == br.id:
		br.parts = append(br.parts, bytes.Clone(r.Rest()))
	}
	return nil
}

// finishRestore applies an entry made by [EncodeRestore].
func (m *Machine) finishRestore(body []byte) error {
	r := wire.NewReader(body)
	id, replace := r.Uvarint(), r.Byte() != 0
	if err := r.End(); err != nil || id != m.backup.id || id == 0 {
		return err
	}
	parts := m.backup.parts
	m.backup.id, m.backup.parts = 0, nil
	if !replace {
		return nil
	}
	m.backup.restored = id
	sr := snapshotReader{state: newState()}
	sr.state.stamp = m.stamp
	for _, part := range parts {
		if err := sr.readPart(part, m.moment().Wall); err != nil {
			return err
		}
	}
	sr.state.metadata = m.metadata
	sr.state.sweepCursor = 0
	m.state = sr.state
	return nil
}

// readPart adds one part of a backup to the new state. wall is the current time of day.
func (sr *snapshotReader) readPart(part []byte, wall int64) error {
	in, err := snapshot.NewReader(bytes.NewReader(part))
	if err != nil {
		return err
	}
	h := in.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindBuckets, Version: uint16(header.Newest)}); err != nil {
		return err
	}
	typ, meta, err := in.Next()
	if err != nil || typ != recMeta {
		return errors.Join(err, errors.New("a part doesn't begin with its time"))
	}
	if err := sr.readRecord(typ, meta); err != nil {
		return err
	}
	// A reservation must not give back tokens to a window that began after the backup was saved.
	saved := momentAt(h.TimeNS, sr.state.wallOffset)
	sr.backupAge, sr.sets = uint64(max(0, wall-saved.Wall)), nil
	return sr.readAll(in)
}

// mergeOverflow prepares b to replace the same overflow bucket from an earlier part, if there is one. b keeps
// the lower level of each limit.
func (st *state) mergeOverflow(b *bucket) {
	b.place = st.findRecord(b.set, b.key, b.place.Hash)
	var old bucket
	if !b.place.Found || old.unpack(st.table.Get(b.place), &st.sets, st.stamp) != Intact {
		return
	}
	for i := range b.set.limits {
		if lim := &b.set.limits[i]; lim.Left(old.levels[i], b.at.Now) < lim.Left(b.levels[i], b.at.Now) {
			b.levels[i] = old.levels[i]
		}
	}
}

func (c *Capture) writeBackupRestore(w *snapshot.Writer) {
	br := &c.backup
	if br.id == 0 && br.restored == 0 {
		return
	}
	w.Record(recRestore, binary.AppendUvarint(binary.AppendUvarint(nil, br.restored), br.id))
	for _, part := range br.parts {
		w.Record(recPart, part)
	}
}
