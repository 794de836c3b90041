package store

import (
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// SweepGrace is how long a bucket stays after it was last stored, in nanoseconds. Most buckets are full again
// within milliseconds, and deleting them only to create them again costs more than the takes themselves.
// There is no grace where it could keep a new key from getting a bucket: with max_keys, or if memory gets scarce.
const SweepGrace = 1000 * bucket.Millisecond

// Sweep checks about budget buckets, and as many parked levels. It deletes those that are full again and have no holds or debts,
// because they are equivalent to new ones. It goes in the order of their hashes, and its position is part of the state.
// How far it goes depends only on budget and on the number of buckets, not on the layout in memory.
// So all replicas delete the same buckets at the same entry.
func (st *Store) Sweep(budget int) {
	isRoomy := st.MemoryLimit == 0 || st.UsedMemory() < st.freeMemory()/4
	hasGrace := isRoomy && formats.SweepGrace.In(st.Format)
	st.Cursors[Buckets] = st.tables[Buckets].Sweep(st.Cursors[Buckets], budget, func(rec table.Record) bool {
		if hasGrace && st.isInGrace(rec) {
			return false
		}
		return st.sweepRecord(Buckets, rec, st.sweepsBucket)
	})
	if st.tables[Parked].Len() > 0 {
		st.Cursors[Parked] = st.tables[Parked].Sweep(st.Cursors[Parked], budget, func(rec table.Record) bool {
			return st.sweepRecord(Parked, rec, st.sweepsParked)
		})
	}
}

func (st *Store) isInGrace(rec table.Record) bool {
	s := st.Sets.Get(rec.SetID())
	return st.Timestamp-rec.Timestamp() < SweepGrace && s != nil && s.MaxKeys == 0
}

// sweepRecord reports whether a record is corrupt or sweeps says so, and then prepares for its deletion.
func (st *Store) sweepRecord(shelf Shelf, rec table.Record, sweeps func(b *bucket.Bucket, key string) bool) bool {
	if reason := st.Unpack(&st.swept, rec); reason != Intact {
		st.config.Reports.Corrupt[reason]++
	} else if !sweeps(&st.swept, rec.Key()) {
		return false
	}
	st.release(shelf, rec)
	return true
}

// sweepsBucket reports whether a bucket can be deleted, and then counts it as swept.
func (st *Store) sweepsBucket(b *bucket.Bucket, key string) bool {
	if b.Set.IsTally {
		return st.Now().Wall >= b.Set.KeptUntil
	}
	if !b.IsFresh(st.Now()) || st.Holds.Has(b.Set.NameOf(key)) || !st.endDebt(b.Set.Current(), key) {
		return false
	}
	reports := st.config.Reports
	reports.Swept++
	if reports.Observer != nil && !IsBaseline(key) {
		reports.Observer.Swept(b.Set.Encoded, key)
	}
	return true
}

// endDebt reports whether a key's wallet is free of debt, once its idle windows have paid. A debtor keeps its bucket, because only that
// learns of an edit that changes what those windows pay.
func (st *Store) endDebt(s *bucket.Set, key string) bool {
	if !formats.Postings.In(st.Format) || !st.config.Ledger.HasWallets() {
		return true
	}
	var windows *calendar.Calendar
	if s.CreditLimit >= 0 {
		windows = new(s.Limits[s.CreditLimit].Calendar())
	}
	account := ledger.Account{Policy: s.Policy, Pooled: s.Pooled}
	return st.config.Ledger.EndIdleDebt(account.Key(key), windows, st.Now().Wall)
}

// sweepsParked is like sweepsBucket for a parked level.
func (st *Store) sweepsParked(b *bucket.Bucket, key string) bool {
	if !b.Set.Limits[0].IsFresh(b.Levels[0], b.At.Timestamp, st.Now()) {
		return false
	}
	meanwhile := st.SetAt(st.Find(b.Set, key, b.Set.BucketHashOf(key)))
	if st.endedTokens(b, meanwhile, st.Timestamp) > 0 {
		return false
	}
	if o := st.config.Reports.Observer; o != nil {
		o.SweptParked(b.Set.Encoded, key)
	}
	return true
}
