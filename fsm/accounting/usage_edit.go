package accounting

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/meter"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// followEdit applies an edit to the current usage of b's key. Call it before b's record gets the new limits, and
// before anything is recorded or paid under them.
func (bk *Accounts) followEdit(b *bucket.Bucket) {
	if b.MetersEdited {
		bk.followMeters(b)
	}
}

// followMeters is the rare part of followEdit, so that the rest can be inlined.
func (bk *Accounts) followMeters(b *bucket.Bucket) {
	b.MetersEdited = false
	bk.Keeper().FollowEdit(b)
}

func (lk ledgerKeeper) FollowEdit(b *bucket.Bucket) {
	if !isKeysOwn(b) {
		return
	}
	if b.Ended != nil {
		lk.followDebts(b.Ended, true)
	}
	lk.followDebts(b, true)
	if b.Set.DescribesRows() {
		lk.followRows(b)
	}
	if lk.hasPostings() {
		lk.followWallet(b)
	}
}

// followRows gives the current rows of b's key their new limits, and their opening balances.
func (lk ledgerKeeper) followRows(b *bucket.Bucket) {
	k := keyOfBucket(b)
	for i := range b.Set.Meters {
		mt := &b.Set.Meters[i]
		if mt.HasParts && lk.mayBeFromMemory(b) {
			lk.ledger.NoteFormerLimit(k, mt, b.At.Wall)
		}
		lk.ledger.Follow(k, mt, b.At.Wall)
		switch balance := lk.openingBalance(b, mt); {
		case balance == 0:
		case !mt.HasParts:
			lk.ledger.Record(k, mt, b.At.Wall, balance, 0)
		case mt.HasCredits && !formats.Postings.In(lk.storedSet(b).Format):
			lk.ledger.PostOpening(k, mt, b.At.Wall, balance, min(balance, lk.spentInWindow(b)), true)
		default:
			lk.ledger.PostOpening(k, mt, b.At.Wall, balance, 0, false)
		}
	}
}

// mayBeFromMemory reports whether b's key may have takes that are yet to be reported.
func (bk *Accounts) mayBeFromMemory(b *bucket.Bucket) bool {
	stored := bk.storedSet(b)
	return b.Set.FromMemory || stored != nil && stored.FromMemory
}

// storedSet returns the limits in b's record, or nil if it has none.
func (bk *Accounts) storedSet(b *bucket.Bucket) *bucket.Set {
	return bk.store.SetAt(bk.store.Find(b.Set, b.Key, b.Place.Hash))
}

// openingBalance returns what a meter starts with if an edit has just given keep to a limit that b's record has. Until
// then, the key's usage was what its level had used. But rows from an earlier keep may have some of those tokens, and a
// level with a longer period has those of other windows. It changes nothing in the shard.
func (bk *Accounts) openingBalance(b *bucket.Bucket, mt *meter.Meter) int64 {
	if mt.LimitIndex < 0 {
		return 0
	}
	old := bk.storedSet(b)
	if old == nil || !lacksOnlyMeter(old.AsRecorded(), mt) {
		return 0
	}
	l := &b.Set.Limits[mt.LimitIndex]
	if !l.Algorithm.Traits().Calendar || int64(l.Per) != mt.PerNS {
		return 0
	}
	stored := new(bucket.Bucket) // b without the charges of this operation
	bk.View(stored, b.Edition, b.Key, b.Place.Hash)
	start := l.Calendar().Start(b.At.Wall)
	used := stored.UsedOf(mt.LimitIndex)
	if w := bk.ledger.Wallet(keyOfBucket(b)); w != nil && mt.HasCredits { // debts count in their own windows
		c := &stored.Credits
		used -= min(w.OwedBefore(start), c.Debt+c.RepaidNow)
	}
	return max(0, used-bk.ledger.UsedSince(keyOfBucket(b), mt.Name, start))
}

// spentInWindow returns the credits that b's key has spent in this window. Only format 4 spends any without a meter.
func (bk *Accounts) spentInWindow(b *bucket.Bucket) int64 {
	w := bk.ledger.Wallet(keyOfBucket(b))
	if w == nil {
		return 0
	}
	if last, spent := w.Period(); b.At.Wall < last.End {
		return spent
	}
	return 0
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
		if !lk.lacksPlan(b.Set) && lk.store.HasMemory(b.Set, ledger.RecordBytes(k.Name)) {
			lk.ledger.RecordLate(k, &b.Set.Meters[i], b.At.Wall, 0)
		}
	}
	lk.ledger.Reset(k, b.At.Wall)
	lk.carryLeases(holds)
}

// carryLeases keeps the takes of unreported leases refundable, because they will count although their rows were renumbered.
func (bk *Accounts) carryLeases(holds []*bucket.Hold) {
	for _, h := range holds {
		if !h.IsUnconfirmed() {
			continue
		}
		for i, mark := range h.Usage.Marks {
			bk.ledger.Carry(KeyOf(h.Set, h.Usage.Key), h.Set.Meters[i].Name, h.Usage.At, mark)
		}
	}
}
