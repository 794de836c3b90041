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

// plainTake is a take without options, as [batch.cutPlainTake] decodes it.
type plainTake struct {
	*edition // nil if the operation is anything else
	wire.PlainTake
	keyHash uint64
	slot    uint16
}

// cutPlainTake decodes the batch's next operation, and returns the hash of its bucket, if it is a take without options.
func (in *batch) cutPlainTake(t *plainTake) (hash uint64, ok bool) {
	size := t.Cut(in.Ops)
	isLast := in.decoded == in.N-1
	if size == 0 || t.PolicyIndex >= len(in.sets) || isLast && size != len(in.Ops) {
		t.edition = nil
		return 0, false
	}
	t.edition = &in.sets[t.PolicyIndex]
	t.keyHash, t.slot = t.set.keyHashAndSlot(t.Key)
	in.Ops = in.Ops[size:]
	in.decoded++
	return t.set.bucketHash(t.keyHash), true
}

// expand writes t to op for the general path, except for what its batch says.
func (t *plainTake) expand(op *operation, bucketHash uint64) {
	op.Op = wire.Op{Kind: wire.Take, Cost: t.Cost, Key: t.Key, WantsReceipt: t.WantsReceipt}
	op.edition, op.slot, op.keyHash, op.bucketHash = *t.edition, t.slot, t.keyHash, bucketHash
}

// takePlain decides a take and adds its result. If it returns false, it has changed nothing.
func (m *Machine) takePlain(t *plainTake, hash uint64, reply *replyWriter) bool {
	// A key with a bucket has passed api.CheckKey before, unless it begins with a control character, as the reserved
	// ones do.
	s, l := t.set, &t.set.limits[0]
	if t.Cost > l.Burst || t.Key[0] < ' ' || !m.owned.has(t.slot) {
		return false
	}
	place := m.table.Find(hash, t.Key, func(rec table.Record) bool { return rec.SetID() == s.id })
	if !place.Found {
		return false
	}
	if m.holds.leaseCount > 0 {
		if leases, _ := m.holds.Leases(s.nameOf(t.Key)); leases != nil {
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
	left, retry, reset, ok := l.TakePacked(&level, m.stamp-stamp, t.Cost)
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
