package store

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

var poolKeyHash = api.Hash(bucket.PoolKey)

// View reads a bucket into b: advanced to now, with the limits that apply (see [bucket.Bucket.Adopt]), its holds and its
// pool. It leaves b.Credits alone. hash is the BucketHashOf the key. If the bucket is missing or corrupt, b starts fresh.
// View changes nothing in st.
func (st *Store) View(b *bucket.Bucket, e bucket.Edition, key string, hash uint64) (reason Corruption) {
	now := st.Now()
	e = e.At(now.Wall)
	b.Key, b.Place = key, st.Find(e.Set, key, hash)
	b.Edit, b.MetersEdited, b.Revived, b.DebtFell, b.Ended = bucket.Unedited, false, false, false, nil
	if b.Place.Found {
		reason = st.Unpack(b, st.Record(b.Place))
	}
	if b.Place.Found && reason == Intact {
		if b.Set.Next != nil && b.Set.Until <= now.Wall {
			st.passEnd(b, now)
		}
		st.Advance(b, now)
	} else {
		st.startFresh(b, e)
	}
	st.AttachPermits(b)
	if b.Edition != e {
		st.Adopt(b, e)
		st.AttachPermits(b)
	}
	if b.Set.Pooled && key != bucket.PoolKey {
		st.joinPool(b)
	}
	return reason
}

// passEnd switches a bucket that was just unpacked to the limits that follow its own, in the last moment of those. So the window that
// begins then never has their allowance.
func (st *Store) passEnd(b *bucket.Bucket, now algorithm.Moment) {
	last := now.Timestamp - min(now.Timestamp, uint64(now.Wall-b.Set.Until)+1)
	st.Advance(b, now.ShiftTo(max(last, b.At.Timestamp)))
	st.Adopt(b, b.Edition.At(now.Wall))
	b.Edit, b.Ended = bucket.Renumbered, new(*b)
}

func (st *Store) startFresh(b *bucket.Bucket, e bucket.Edition) {
	b.Init(e, st.Now())
	b.Revived = st.Unpark(b, nil)
	if b.Revived {
		b.Edit = bucket.Renumbered
	}
	st.AttachLeases(b)
}

func (st *Store) joinPool(b *bucket.Bucket) {
	var pool bucket.Bucket
	st.View(&pool, b.Edition, bucket.PoolKey, b.Set.BucketHash(poolKeyHash))
	b.JoinPool(&pool)
	b.Edit = max(b.Edit, pool.Edit)
}

// Load is like View, but for an operation that may change the bucket. It deletes a corrupt record.
func (st *Store) Load(b *bucket.Bucket, e bucket.Edition, key string, hash uint64) {
	if reason := st.View(b, e, key, hash); reason != Intact {
		st.config.Reports.Corrupt[reason]++
		st.Delete(b)
	}
}

// Advance brings a bucket that was just unpacked to a moment and to the shard's format, and attaches its leases.
func (st *Store) Advance(b *bucket.Bucket, to algorithm.Moment) {
	if b.Set.Upgraded != nil {
		b.Upgrade(to)
	}
	if st.holdSums.leases == 0 {
		b.Refill(to)
		return
	}
	b.SetLeases(st.Holds.Leases(b.Set.NameOf(b.Key)))
	b.Advance(to)
}

// Relocate finds b's record again, after other records were stored or deleted.
func (st *Store) Relocate(b *bucket.Bucket) { b.Place = st.Find(b.Set, b.Key, b.Place.Hash) }

// Put stores the levels of b's own limits where [Store.Load] found them. It clears b's permits. For a set with a pool, call
// [Store.PutPool], too.
func (st *Store) Put(b *bucket.Bucket) {
	if b.Edit != bucket.Unedited || !b.Place.Found {
		st.park(b)
	}
	if !b.Place.Found {
		st.NewBuckets++
	}
	if b.Set.NeedsPermit {
		b.ClearPermits()
	}
	if b.Set.Pooled {
		st.putWithoutPool(b)
	} else {
		st.PutRecord(Buckets, b)
	}
}

func (st *Store) putWithoutPool(b *bucket.Bucket) {
	all := b.Levels
	for i := b.Set.KeyLimits; i < len(b.Set.Limits); i++ {
		b.Levels[i] = b.Set.Limits[i].Fresh(b.At)
	}
	st.PutRecord(Buckets, b)
	b.Levels = all
}

// PutPool stores the levels of b's pool.
func (st *Store) PutPool(b *bucket.Bucket) {
	var pool bucket.Bucket
	st.Load(&pool, b.Edition, bucket.PoolKey, b.Set.BucketHash(poolKeyHash))
	pool.JoinPool(b)
	st.PutRecord(Buckets, &pool)
}

// Purge deletes the buckets, the parked levels and the holds whose sets match.
func (st *Store) Purge(matches func(*bucket.Set) bool) {
	for _, shelf := range Shelves {
		st.DeleteAll(shelf, func(s *bucket.Set, _ table.Record) bool { return matches(s) })
	}
	for _, h := range st.Holds.All() {
		if matches(h.Set) {
			st.RemoveHold(h)
		}
	}
}
