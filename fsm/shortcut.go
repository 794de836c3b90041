package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// Most operations are plain takes on an existing token bucket. The general path spends most of its time on features
// that they don't use, so a short cut decides them directly in their records. It leaves everything else alone, and
// TestTheShortcutChangesNothing holds it to the same replies and snapshots, byte for byte.

// isPlain reports whether s is just one enforced token bucket.
func (s *limitSet) isPlain() bool {
	return s.storesRevision() && !s.err.failed() && len(s.limits) == 1 && s.limits[0].Algorithm.Traits().Refills &&
		s.enforced() && !s.acts && s.meters == nil && s.warnings == nil && s.blockForMS == nil && s.headroom == nil
}

const levelSize = 2 * wordSize // of a token bucket

// plainTake is a take without options, as [batch.cutPlainTake] decodes it.
type plainTake struct {
	*edition // nil if the operation is anything else
	wire.PlainTake
	keyHash uint64
	slot    uint16

	// What [Machine.tryPlain] has found.
	place        table.Place
	level        [levelSize]byte
	left         int64
	retry, reset uint64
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
	op.Op = wire.Op{Kind: wire.Take, Cost: t.Cost, Key: t.Key, WantsReceipt: t.WantsReceipt, Budget: t.Budget}
	op.sharesReceipt = false
	op.edition, op.slot, op.keyHash, op.bucketHash = *t.edition, t.slot, t.keyHash, bucketHash
}

// tryPlain reports whether it could decide a take. It changes nothing in m.
func (m *Machine) tryPlain(t *plainTake, hash uint64) bool {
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
	rec := m.table.Get(place)
	words, stamp := rec.Words(), rec.Stamp()
	if len(words) != levelSize+wordSize || stamp > m.stamp {
		return false
	}
	revision, ok := binary.LittleEndian.Uint64(words[levelSize:]), false
	t.place, t.level = place, [levelSize]byte(words)
	t.left, t.retry, t.reset, ok = l.TakePacked(&t.level, m.stamp-stamp, t.Cost)
	return ok && revision <= t.revision && (t.retry == 0 || revision == t.revision)
}

// finishPlain stores what tryPlain has decided, and adds the result.
func (m *Machine) finishPlain(t *plainTake, reply *replyWriter) {
	status := wire.StatusDenied
	if t.retry == 0 {
		rec := m.table.Edit(t.place)
		rec.PutHeader(t.set.id, m.stamp)
		words := rec.Words()
		status, *(*[levelSize]byte)(words) = wire.StatusAllowed, t.level
		binary.LittleEndian.PutUint64(words[levelSize:], t.revision)
	}
	reply.buf = wire.AppendPlainResult(reply.buf, status, reply.indexOfSet(*t.edition, 0),
		t.left, wire.CeilMicros(t.retry), wire.CeilMicros(t.reset))
}

// takePlainBudgets decides a request whose budgets are all plain, and all pass. Otherwise, it changes nothing and returns
// false.
func (m *Machine) takePlainBudgets(takes []plainTake, hashes []uint64, reply *replyWriter) bool {
	for i := range takes {
		t := &takes[i]
		if t.edition == nil || !t.set.plain || t.Budget != (wire.Budget{Index: uint8(i), Count: uint8(len(takes))}) ||
			t.slot != takes[0].slot || t.Cost != takes[0].Cost || slices.Contains(hashes[:i], hashes[i]) ||
			!m.tryPlain(t, hashes[i]) || t.retry != 0 {
			return false
		}
	}
	for i := range takes {
		m.finishPlain(&takes[i], reply)
	}
	return true
}
