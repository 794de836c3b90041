package decide

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// Most operations are plain takes on an existing token bucket. The general path would spend most of its time on
// features that these takes don't use, so this fast path decides them directly on the stored record and leaves
// everything else to the general path. TestTheShortcutChangesNothing verifies that both paths produce the same replies
// and snapshots, byte for byte.

const levelSize = 2 * table.WordSize // bytes in a token bucket's level

// plainTake is a take without options, as [Batch.cutPlainTake] decodes it.
type plainTake struct {
	*bucket.Edition // nil if the operation is anything else
	wire.PlainTake
	keyHash uint64
	slot    uint16

	// The decision that [Decider.tryPlain] makes and [Decider.finishPlain] stores.
	place        table.Place
	level        [levelSize]byte
	left         int64
	retry, reset uint64
}

// isPlain reports whether t is a take without options whose limit set also qualifies for the fast path.
func (t *plainTake) isPlain() bool { return t.Edition != nil && t.Set.IsPlain }

// cutPlainTake decodes the batch's next operation into t and returns its bucket's hash, provided that it is a take
// without options. Otherwise it consumes nothing and ok is false.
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

// tryPlain tries to decide a take on the fast path and reports whether it succeeded. It writes the decision to t and
// changes nothing in the shard, so the general path can still take over.
func (d *Decider) tryPlain(t *plainTake, hash uint64) bool {
	// The key needs no validation, because a key that has a bucket has already passed api.CheckKey. The exceptions are
	// keys that begin with a control character, as reserved keys do.
	st, s, l := d.Store, t.Set, &t.Set.Limits[0]
	if t.Cost > l.Burst || t.Key[0] < ' ' || !st.Owned.Has(t.slot) {
		return false
	}
	if d.Ledger.HasPauses() && d.Ledger.PausedFor(accounting.KeyOf(s, t.Key), st.Timestamp) > 0 {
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
	words, timestamp := rec.Words(), rec.Timestamp()
	if len(words) != levelSize+table.WordSize || timestamp > st.Timestamp {
		return false
	}
	revision, ok := binary.LittleEndian.Uint64(words[levelSize:]), false
	t.place, t.level = place, [levelSize]byte(words)
	t.left, t.retry, t.reset, ok = l.TakePacked(&t.level, st.Timestamp-timestamp, t.Cost)
	if t.retry != 0 { // a denial stores nothing here, so it can't apply a policy edit to the bucket
		return ok && revision == t.Revision
	}
	return ok && revision <= t.Revision
}

// finishPlain stores the decision that tryPlain made and appends its result to the reply.
func (d *Decider) finishPlain(t *plainTake) {
	status := wire.StatusDenied
	if t.retry == 0 {
		rec := d.Store.Table(store.Buckets).Edit(t.place)
		rec.PutHeader(t.Set.ID, d.Store.Timestamp)
		words := rec.Words()
		status, *(*[levelSize]byte)(words) = wire.StatusAllowed, t.level
		binary.LittleEndian.PutUint64(words[levelSize:], t.Revision)
	}
	reply := &d.reply
	reply.buf = wire.AppendPlainResult(reply.buf, status, reply.indexOfSet(*t.Edition, 0),
		t.left, wire.CeilMicros(t.retry), wire.CeilMicros(t.reset))
}

// takePlainBudgets decides a request with several budgets on the fast path, provided that every budget is a plain take
// and passes. Otherwise it changes nothing and returns false.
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
