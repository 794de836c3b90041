package decide

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/fsm/books"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// Most operations are plain takes on an existing token bucket. The general path spends most of its time on features
// that they don't use, so a short cut decides them directly in their records. It leaves everything else alone, and
// TestTheShortcutChangesNothing holds it to the same replies and snapshots, byte for byte.

const levelSize = 2 * table.WordSize // of a token bucket

// plainTake is a take without options, as [Batch.cutPlainTake] decodes it.
type plainTake struct {
	*bucket.Edition // nil if the operation is anything else
	wire.PlainTake
	keyHash uint64
	slot    uint16

	// What [Decider.tryPlain] has found.
	place        table.Place
	level        [levelSize]byte
	left         int64
	retry, reset uint64
}

// isPlain reports whether t is a take without options, whose limits are plain too.
func (t *plainTake) isPlain() bool { return t.Edition != nil && t.Set.IsPlain }

// cutPlainTake decodes the batch's next operation, and returns the hash of its bucket, if it is a take without options.
func (in *Batch) cutPlainTake(t *plainTake) (hash uint64, ok bool) {
	size := t.Cut(in.Ops)
	hasTrailingBytes := in.decoded == in.N-1 && size != len(in.Ops)
	if size == 0 || t.PolicyIndex >= len(in.Sets) || hasTrailingBytes {
		t.Edition = nil
		return 0, false
	}
	t.Edition = &in.Sets[t.PolicyIndex]
	t.keyHash, t.slot = t.Set.KeyHashAndSlot(t.Key)
	in.keys.Add(t.slot)
	in.Ops = in.Ops[size:]
	in.decoded++
	return t.Set.BucketHash(t.keyHash), true
}

// expand prepares operation i for the general path, if it was decoded as a plain take.
func (ahead *lookahead) expand(i int, caller uint64, offset uint32) {
	t, op := &ahead.takes[i], &ahead.ops[i]
	if t.Edition == nil {
		return
	}
	*op = bucket.Op{} // a literal with fields would be built on the stack, and then copied
	op.Kind, op.Cost, op.Key, op.WantsReceipt, op.Budget = wire.Take, t.Cost, t.Key, t.WantsReceipt, t.Budget
	op.Caller, op.Offset = caller, offset
	op.Edition, op.Slot, op.KeyHash, op.BucketHash = *t.Edition, t.slot, t.keyHash, ahead.hashes[i]
}

// tryPlain reports whether it could decide a take. It changes nothing in the shard.
func (d *Decider) tryPlain(t *plainTake, hash uint64) bool {
	// A key with a bucket has passed api.CheckKey before, unless it begins with a control character, as the reserved
	// ones do.
	st, s, l := d.Store, t.Set, &t.Set.Limits[0]
	if t.Cost > l.Burst || t.Key[0] < ' ' || !st.Owned.Has(t.slot) {
		return false
	}
	if d.Ledger.HasPauses() && d.Ledger.PausedFor(books.KeyOf(s, t.Key), st.Stamp) > 0 {
		return false
	}
	buckets := st.Table(store.Buckets)
	place := buckets.Find(hash, t.Key, func(rec table.Record) bool { return rec.SetID() == s.ID })
	if !place.Found {
		return false
	}
	if anyLeases, _ := st.Leases(); anyLeases > 0 {
		if leases, _ := st.Holds.Leases(s.NameOf(t.Key)); leases != nil {
			return false
		}
	}
	rec := buckets.Get(place)
	words, stamp := rec.Words(), rec.Stamp()
	if len(words) != levelSize+table.WordSize || stamp > st.Stamp {
		return false
	}
	revision, ok := binary.LittleEndian.Uint64(words[levelSize:]), false
	t.place, t.level = place, [levelSize]byte(words)
	t.left, t.retry, t.reset, ok = l.TakePacked(&t.level, st.Stamp-stamp, t.Cost)
	if t.retry != 0 { // a denial stores nothing here, so it can't apply an edit
		return ok && revision == t.Revision
	}
	return ok && revision <= t.Revision
}

// finishPlain stores what tryPlain has decided, and adds the result.
func (d *Decider) finishPlain(t *plainTake) {
	status := wire.StatusDenied
	if t.retry == 0 {
		rec := d.Store.Table(store.Buckets).Edit(t.place)
		rec.PutHeader(t.Set.ID, d.Store.Stamp)
		words := rec.Words()
		status, *(*[levelSize]byte)(words) = wire.StatusAllowed, t.level
		binary.LittleEndian.PutUint64(words[levelSize:], t.Revision)
	}
	reply := &d.reply
	reply.buf = wire.AppendPlainResult(reply.buf, status, reply.indexOfSet(*t.Edition, 0),
		t.left, wire.CeilMicros(t.retry), wire.CeilMicros(t.reset))
}

// takePlainBudgets decides a request whose budgets are all plain, and all pass. Otherwise, it changes nothing and returns
// false.
func (d *Decider) takePlainBudgets(takes []plainTake, hashes []uint64) bool {
	for i := range takes {
		t := &takes[i]
		if !t.isPlain() || t.Budget != (wire.Budget{Index: uint8(i), Count: uint8(len(takes))}) {
			return false
		}
		if t.slot != takes[0].slot || t.Cost != takes[0].Cost || slices.Contains(hashes[:i], hashes[i]) {
			return false
		}
		if !d.tryPlain(t, hashes[i]) || t.retry != 0 {
			return false
		}
	}
	for i := range takes {
		d.finishPlain(&takes[i])
	}
	return true
}
