package store

import (
	"iter"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// Find looks up the bucket of a key under the policy of s. A record with an unknown set matches on its
// key alone, so that Unpack can report the corruption.
func (st *Store) Find(s *bucket.Set, key string, hash uint64) table.Place {
	return st.tables[Buckets].Find(hash, key, func(rec table.Record) bool {
		stored := st.Sets.Get(rec.SetID())
		return stored == s || stored == nil || stored.Keyspace == s.Keyspace
	})
}

// Record returns the record of a bucket that was found.
func (st *Store) Record(at table.Place) table.Record { return st.tables[Buckets].Get(at) }

// SetAt returns the set with which a bucket is stored, or nil if it wasn't found or is corrupt.
func (st *Store) SetAt(at table.Place) *bucket.Set {
	if !at.Found {
		return nil
	}
	return st.Sets.Get(st.Record(at).SetID())
}

// PutRecord replaces or adds b's record as it is. Most callers need [Store.Put].
func (st *Store) PutRecord(shelf Shelf, b *bucket.Bucket) {
	t, words := &st.tables[shelf], wordsOf(b)
	if b.Place.Found {
		rec := t.Edit(b.Place)
		stored, old := rec.Words(), st.Sets.Get(rec.SetID())
		if len(stored) == words*wordSize && (old == b.Set || RecordBytes(old, rec) == RecordBytes(b.Set, rec)) {
			if old != b.Set {
				st.Sets.Ref(b.Set)
				st.Sets.Unref(old)
				t.ChangeSet(b.Place, b.Set.ID)
			}
			pack(b, rec, stored)
			return
		}
		st.deleteAt(shelf, b.Place)
		b.Place.Found = false
	}
	st.fill(shelf, b, t.Insert(b.Place.Hash, b.Key, words))
}

// StageRecord adds b's record with [table.Table.Stage].
func (st *Store) StageRecord(shelf Shelf, b *bucket.Bucket) {
	st.fill(shelf, b, st.tables[shelf].Stage(b.Place.Hash, b.Key, wordsOf(b)))
}

// fill writes b to a new record, and counts it.
func (st *Store) fill(shelf Shelf, b *bucket.Bucket, rec table.Record) {
	st.Sets.Ref(b.Set)
	pack(b, rec, rec.Words())
	st.count(shelf, b.Set, b.Key, RecordBytes(b.Set, rec), 1)
}

// Delete deletes b's record, if it has one.
func (st *Store) Delete(b *bucket.Bucket) {
	if b.Place.Found {
		st.deleteAt(Buckets, b.Place)
		b.Place.Found = false
	}
}

func (st *Store) deleteAt(shelf Shelf, at table.Place) {
	t := &st.tables[shelf]
	st.release(shelf, t.Get(at))
	t.Delete(at)
}

// DeleteAll deletes the records of a shelf for which drop returns true. It skips those whose set is unknown.
func (st *Store) DeleteAll(shelf Shelf, drop func(*bucket.Set, table.Record) bool) {
	t := &st.tables[shelf]
	t.Sweep(0, t.Len()+1, func(rec table.Record) bool {
		s := st.Sets.Get(rec.SetID())
		if s == nil || !drop(s, rec) {
			return false
		}
		st.release(shelf, rec)
		return true
	})
}

// release updates the counters for a record that is about to be deleted. It may be corrupt.
func (st *Store) release(shelf Shelf, rec table.Record) {
	if s := st.Sets.Get(rec.SetID()); s != nil {
		st.count(shelf, s, rec.Key(), RecordBytes(s, rec), -1)
		st.Sets.Unref(s)
	}
}

// All iterates over the records of a shelf whose sets are known, in an order that differs between replicas.
func (st *Store) All(shelf Shelf) iter.Seq2[*bucket.Set, table.Record] {
	return func(yield func(*bucket.Set, table.Record) bool) {
		for stripe := range table.Stripes {
			for s, rec := range st.InStripe(shelf, stripe) {
				if !yield(s, rec) {
					return
				}
			}
		}
	}
}

// InStripe is like All, for one of the [table.Stripes].
func (st *Store) InStripe(shelf Shelf, stripe int) iter.Seq2[*bucket.Set, table.Record] {
	return st.Select(shelf, table.Selection{Stripe: stripe})
}

// Select is like All, for some records.
func (st *Store) Select(shelf Shelf, in table.Selection) iter.Seq2[*bucket.Set, table.Record] {
	return func(yield func(*bucket.Set, table.Record) bool) {
		for rec := range st.tables[shelf].Select(in) {
			s := st.Sets.Get(rec.SetID())
			if s != nil && !yield(s, rec) {
				return
			}
		}
	}
}
