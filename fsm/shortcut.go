package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// Most operations are plain takes on an existing token bucket. The general path spends most of its time on features
// that they don't use, so a short cut decides them directly in their records. It leaves everything else alone, and
// TestTheShortcutChangesNothing holds it to the same replies and snapshots, byte for byte.

// isPlain reports whether s is just one enforced token bucket.
func (s *limitSet) isPlain() bool {
	return s.storesRevision() && !s.err.failed() && len(s.limits) == 1 && s.limits[0].Algorithm.Traits().Refills &&
		s.enforced() && !s.acts && s.meters == nil && s.warnings == nil && s.blockForMS == nil
}

// plainTake is an operation that the short cut may be able to decide.
type plainTake struct {
	*edition // nil if the operation isn't plain
	key      string
	cost     int64
	slot     uint16
	encoded  []byte // the operation, and those after it
}

// cutPlainTake decodes the batch's next operation and returns the hash of its bucket, if it is a plain take with a plain
// set.
func (in *batch) cutPlainTake(t *plainTake) (hash uint64, ok bool) {
	policy, cost, key, size := wire.CutPlainTake(in.Ops)
	isLast := in.decoded == in.N-1
	if size == 0 || policy >= len(in.sets) || !in.sets[policy].set.plain || isLast && size != len(in.Ops) {
		t.edition = nil
		return 0, false
	}
	t.edition, t.key, t.cost, t.encoded = &in.sets[policy], key, cost, in.Ops
	hash, t.slot = t.set.keyHashAndSlot(key)
	in.Ops = in.Ops[size:]
	in.decoded++
	return t.set.bucketHash(hash), true
}

// takePlain decides a take and adds its result. If it returns false, it has changed nothing.
func (m *Machine) takePlain(t *plainTake, hash uint64, reply *replyWriter) bool {
	// A key with a bucket has passed api.CheckKey before, unless it begins with a control character, as the reserved
	// ones do.
	s, l := t.set, &t.set.limits[0]
	if t.cost > l.Burst || t.key[0] < ' ' || !m.owned.has(t.slot) {
		return false
	}
	place := m.table.Find(hash, t.key, func(rec table.Record) bool { return rec.SetID() == s.id })
	if !place.Found {
		return false
	}
	if m.holds.leaseCount > 0 {
		if leases, _ := m.holds.Leases(s.nameOf(t.key)); leases != nil {
			return false
		}
	}
	const levelSize = 2 * wordSize
	rec := m.table.Get(place)
	words, stamp := rec.Words(), rec.Stamp()
	if len(words) != levelSize+wordSize || stamp > m.stamp {
		return false
	}
	revision, level := binary.LittleEndian.Uint64(words[levelSize:]), [levelSize]byte(words)
	left, retry, reset, ok := l.TakePacked(&level, m.stamp-stamp, t.cost)
	if !ok || revision > t.revision || retry != 0 && revision != t.revision {
		return false
	}
	status := wire.StatusDenied
	if retry == 0 {
		status, rec = wire.StatusAllowed, m.table.Edit(place)
		rec.PutHeader(s.id, m.stamp)
		words = rec.Words()
		*(*[levelSize]byte)(words) = level
		binary.LittleEndian.PutUint64(words[levelSize:], t.revision)
	}
	reply.buf = wire.AppendPlainResult(reply.buf, status, reply.indexOfSet(*t.edition, 0),
		left, wire.CeilMicros(retry), wire.CeilMicros(reset))
	return true
}
