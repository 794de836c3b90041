package books

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
)

// followEdit applies an edit to the current usage of b's key. Call it before b's record gets the new limits, and
// before anything is recorded or paid under them.
func (bk *Books) followEdit(b *bucket.Bucket) {
	if b.MetersEdited {
		bk.followMeters(b)
	}
}

// followMeters is the rare part of followEdit, so that the rest can be inlined.
func (bk *Books) followMeters(b *bucket.Bucket) {
	b.MetersEdited = false
	bk.Keeper().FollowEdit(b)
}

func (lk ledgerKeeper) FollowEdit(b *bucket.Bucket) {
	if !b.Set.Records() || !isKeysOwn(b) {
		return
	}
	k := keyOfBucket(b)
	for i := range b.Set.Meters {
		mt := &b.Set.Meters[i]
		lk.ledger.Follow(k, mt, b.At.Wall)
		if balance := lk.openingBalance(b, mt); balance > 0 {
			lk.ledger.Record(k, mt, b.At.Wall, balance, 0)
		}
	}
}

// openingBalance returns what a meter starts with if an edit has just given keep to a limit that b's record has. Until
// then, the key's usage was what its level had used. But rows from an earlier keep may have some of those tokens, and a
// level with a longer period has those of other windows. It changes nothing in the shard.
func (bk *Books) openingBalance(b *bucket.Bucket, mt *meter.Meter) int64 {
	if mt.LimitIndex < 0 {
		return 0
	}
	old := bk.store.SetAt(bk.store.Find(b.Set, b.Key, b.Place.Hash))
	if old == nil || !lacksOnlyMeter(old.Current(), mt) {
		return 0
	}
	l := &b.Set.Limits[mt.LimitIndex]
	if !l.Algorithm.Traits().Calendar || int64(l.Per) != mt.PerNS {
		return 0
	}
	stored := new(bucket.Bucket) // b without the charges of this operation
	bk.View(stored, b.Edition, b.Key, b.Place.Hash)
	recorded := bk.ledger.UsedSince(keyOfBucket(b), mt.Name, l.Calendar().Start(b.At.Wall))
	return max(0, stored.UsedOf(mt.LimitIndex)-recorded)
}

// lacksOnlyMeter reports whether s has the limit that a meter follows, but records nothing for it.
func lacksOnlyMeter(s *bucket.Set, mt *meter.Meter) bool {
	i := s.IndexOf(mt.Follows)
	return i >= 0 && s.MeterOf(i) == nil && !s.HasMeter(mt.Name)
}

// ResetUsage also adds the missing rows if there is room, because they replace what another shard has counted before a
// pool was added or removed.
func (lk ledgerKeeper) ResetUsage(op *bucket.Op, b *bucket.Bucket, holds []*bucket.Hold) {
	k := lk.currentRowsOf(op, b, false)
	for i := range b.Set.Meters {
		if !b.Set.Acts && lk.store.HasMemory(b.Set, ledger.RecordBytes(k.Name)) {
			lk.ledger.RecordLate(k, &b.Set.Meters[i], b.At.Wall, 0)
		}
	}
	lk.ledger.Reset(k, b.At.Wall)
	for _, h := range holds {
		if h.IsUnconfirmed() {
			lk.carryLease(h)
		}
	}
}

// carryLease keeps the takes of an unreported lease refundable, because they will count despite a reset.
func (bk *Books) carryLease(h *bucket.Hold) {
	u := h.Usage
	for i, mark := range u.Marks {
		bk.ledger.Carry(KeyOf(h.Set, u.Key), h.Set.Meters[i].Name, u.At, mark)
	}
}

func (lk ledgerKeeper) HasRoomToImport(op *bucket.Op, b *bucket.Bucket) bool {
	isKnown := b.Set.Meters != nil && lk.ledger.Knows(lk.rowsOf(op, false))
	return isKnown || !lk.store.NeedsOverflowBucket(b)
}

func (lk ledgerKeeper) ImportUsage(op *bucket.Op, b *bucket.Bucket) {
	named := bucket.Price{Cost: -1, Named: op.Costs}
	for i := range b.Set.Meters {
		mt := &b.Set.Meters[i]
		if tokens := named.ForMeter(mt); tokens >= 0 {
			lk.ledger.Import(lk.rowsOf(op, false), mt, b.At.Wall, tokens)
		}
	}
}
