package store

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// policyMemory counts the buckets and sets of a policy. It is part of the state, but can be derived from them, so
// snapshots omit it.
type policyMemory struct {
	sets     int // interned sets
	setBytes int // see SetBytes
	keys     int // buckets, excluding parked levels, overflow and pool buckets
	bytes    int // of all buckets and parked levels, see RecordBytes
}

// memoryKey returns the name under which a set's memory is counted.
func memoryKey(s *bucket.Set) string {
	switch {
	case strings.HasPrefix(s.Keyspace, wire.AdHocPrefix):
		return wire.AdHocPrefix
	case s.Owner != "":
		return s.Owner
	}
	return s.Keyspace
}

// memoryOf returns the counts for the policy of s, which need not be interned.
func (ss *Sets) memoryOf(s *bucket.Set) policyMemory {
	if ss.Get(s.ID) == s {
		return *ss.uses[s.ID].memory
	}
	if m := ss.memory[memoryKey(s)]; m != nil {
		return *m
	}
	return policyMemory{}
}

// BucketBytes returns the memory accounted to a key's bucket. Unlike actual memory use, it is the same on
// all replicas.
func BucketBytes(s *bucket.Set, key string) int {
	return table.RecordSize(len(key), recordWords(s)) + table.IndexBytes
}

// RecordBytes is like BucketBytes for a stored bucket, which may have logs.
func RecordBytes(s *bucket.Set, rec table.Record) int {
	if s.LongWindows > 0 {
		return table.RecordSize(len(rec.Key()), len(rec.Words())/wordSize) + table.IndexBytes
	}
	return BucketBytes(s, rec.Key())
}

// bytesPerSet is roughly how much memory a set uses.
const bytesPerSet = 1 << 10

// SetBytes returns the memory accounted to a set. Ad hoc limits have a rule of their own; see [Store.AdHocIsFull].
func SetBytes(s *bucket.Set) int {
	if !s.IsShared() || strings.HasPrefix(s.Policy, wire.AdHocPrefix) {
		return 0
	}
	parts := len(s.Limits) + len(s.Meters) // each may have its own copy of the time zone's changes
	return bytesPerSet + 2*len(s.Encoded) + parts*160 + (2+parts)*8*s.ZoneShifts
}

// count updates the counters when a record is added (delta 1) or removed (delta -1).
func (st *Store) count(shelf Shelf, s *bucket.Set, key string, size, delta int) {
	memory := st.Sets.uses[s.ID].memory
	memory.bytes += delta * size
	st.bucketMemory += delta * size
	switch {
	case CountsAsKey(shelf, s, key):
		memory.keys += delta
	case s.Owner == "" && shelf == Buckets && IsOverflowKey(key):
		st.overflowBuckets += delta
		st.overflowKeys.Add(memoryKey(s), key, delta)
	}
}

// CountsAsKey reports whether a record counts against its policy's MaxKeys.
func CountsAsKey(shelf Shelf, s *bucket.Set, key string) bool {
	isShared := IsOverflowKey(key) || strings.HasPrefix(key, bucket.PoolKey)
	return s.Owner == "" && shelf == Buckets && !isShared
}

// Reserve counts a bucket that may be stored soon, until [Store.Unreserve]. s must be interned.
func (st *Store) Reserve(s *bucket.Set, key string) {
	st.count(Buckets, s, key, BucketBytes(s, key), 1)
}

// Unreserve undoes [Store.Reserve]. If the bucket was stored meanwhile, it has been counted separately.
func (st *Store) Unreserve(s *bucket.Set, key string) {
	st.count(Buckets, s, key, BucketBytes(s, key), -1)
}

// HasRoom reports whether a key may get a new bucket.
func (st *Store) HasRoom(s *bucket.Set, key string) bool {
	if s.Off {
		return true
	}
	if s.MaxKeys != 0 && !s.IsNamed && st.Sets.memoryOf(s).keys >= st.maxKeys(s) {
		return false
	}
	return st.MemoryLimit == 0 || st.HasMemory(s, BucketBytes(s, key))
}

// maxKeys returns the shard's share of a policy's MaxKeys; see overflow.go.
func (st *Store) maxKeys(s *bucket.Set) int {
	switch {
	case s.Pooled:
		return int(s.MaxKeys)
	case formats.Splits.In(st.Format):
		return ShareOfMaxKeys(s.MaxKeys, st.Owned.Len())
	}
	return st.Owned.Share(s.MaxKeys)
}

// ShareOfMaxKeys returns how many keys of a policy without a pool fit into a shard with that many slots.
func ShareOfMaxKeys(maxKeys int64, slots int) int {
	if isSetApart := slots == 1; isSetApart {
		return int(maxKeys)
	}
	return ShareOf(maxKeys, slots)
}

// HasMemory reports whether the policy of s may grow by size bytes.
func (st *Store) HasMemory(s *bucket.Set, size int) bool {
	if s.IsNamed {
		return st.HasFreeMemory(size)
	}
	return st.MemoryLimit == 0 || st.bytesOf(s)+size <= st.freeMemory()-size
}

// HasFreeMemory is like HasMemory for what ends by itself. It may use the room that HasMemory leaves to other policies.
func (st *Store) HasFreeMemory(size int) bool { return st.MemoryLimit == 0 || size <= st.freeMemory() }

// bytesOf returns the memory accounted to the policy of s.
func (st *Store) bytesOf(s *bucket.Set) int {
	memory := st.Sets.memoryOf(s)
	return memory.bytes + memory.setBytes + st.config.Ledger.BytesOf(ledger.Account{Policy: s.Policy, Pooled: s.Pooled})
}

// UsedMemory returns what counts against the shard's share of the bucket memory.
func (st *Store) UsedMemory() int { return st.bucketMemory + st.Sets.bytes + st.config.Ledger.Bytes() }

// freeMemory returns the unused part of the shard's share of the bucket memory.
func (st *Store) freeMemory() int { return st.Owned.Share(st.MemoryLimit) - st.UsedMemory() }

// AdHocIsFull reports whether b has inline or external limits, and there is no memory left for them.
func (st *Store) AdHocIsFull(b *bucket.Bucket) bool {
	s := b.Set
	if st.MemoryLimit == 0 || memoryKey(s) != wire.AdHocPrefix {
		return false
	}
	setBytes := st.Sets.memoryOf(s).sets * bytesPerSet
	if !b.Place.Found {
		// This is the cutoff for overflow buckets. It is three times HasRoom's cutoff for new keys.
		return st.bytesOf(s)+setBytes > 3*st.freeMemory()
	}
	return setBytes > st.freeMemory() && st.Record(b.Place).SetID() != s.ID
}

// Size is what a keyspace has in a store.
type Size struct {
	Keys     int // buckets, excluding parked levels, overflow and pool buckets
	Bytes    int // of all buckets and parked levels
	Sets     int
	SetBytes int
}

// Sizes returns the size of each keyspace. All ad hoc limits count under [wire.AdHocPrefix].
func (st *Store) Sizes() map[string]Size {
	sizes := make(map[string]Size, len(st.Sets.memory))
	for keyspace, m := range st.Sets.memory { // order-free: entries are independent
		sizes[keyspace] = Size{m.keys, m.bytes, m.sets, m.setBytes}
	}
	return sizes
}

// Len returns the number of buckets and parked levels.
func (st *Store) Len() int { return st.tables[Buckets].Len() + st.tables[Parked].Len() }

// TableBytes returns the size of their records, without the index.
func (st *Store) TableBytes() int { return st.tables[Buckets].Bytes() + st.tables[Parked].Bytes() }

// OverflowBuckets returns how many of them are overflow buckets.
func (st *Store) OverflowBuckets() int { return st.overflowBuckets }
