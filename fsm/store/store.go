// Package store holds a shard's records: its buckets, parked levels and holds, and the limit sets that they share. It
// decides whether there is room for a record and when a record can be deleted, but it doesn't interpret operations.
//
// To change a bucket, call [Store.Load], modify its levels and call [Store.Put]. If any other record was stored or
// deleted in between, call [Store.Relocate] before Put. At the end of each entry, call [Sets.RemoveUnused].
//
// These files explain the rules:
//
//	record.go     the bytes of a bucket, and what counts as corrupt
//	parked.go     levels of limits that a key has lost
//	first_use.go  how a first-use window keeps its end
//	memory.go     how memory is counted
//	overflow.go   what happens when it is full
//	sweep.go      when buckets are deleted
//	snapshot.go   buckets in snapshots; hold_snapshot.go has the holds
//
// It follows the rules of package fsm: it is deterministic, and its constants are part of the format.
package store

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Store holds the records of one shard. It is identical on all replicas that have applied the same entries, except for
// the layout of its tables in memory.
type Store struct {
	Facts
	Sets Sets
	// Holds is the index of the live holds. Change it only with [Store.AddHold] and its siblings.
	Holds holds.Index[*bucket.Hold]
	// TagsOverflowed says that a key with a tag may have used an overflow bucket; see [Store.OverflowSlots].
	TagsOverflowed bool
	// NewBuckets counts the buckets that were added, or found no room. The caller resets it, and sweeps more for each.
	NewBuckets int

	config          Config
	tables          [shelves]table.Table
	holdSums        holdSums
	bucketMemory    int // the sum of RecordBytes over all buckets and parked levels
	overflowBuckets int
	overflowKeys    table.KeyCounts // of those buckets, by memoryKey
	swept           bucket.Bucket   // memory for Sweep
}

// Config connects a store to the other parts of its shard.
type Config struct {
	Decode       Decoder
	Ledger       *ledger.Ledger // shares the bucket memory, and knows which keys have debts
	CallerMemory *fair.Share    // holds count against it
	Reports      *Reports
}

// Facts is what the log has said about the shard as a whole. It can be copied by assignment.
type Facts struct {
	Format      uint8  // the newest format of any applied entry
	Index       uint64 // of the last entry applied
	Timestamp   uint64 // cluster time, nanoseconds
	WallOffset  int64  // time of day minus cluster time; see algorithm.Moment
	Owned       Slots
	MemoryLimit int64           // for the buckets of all shards, in bytes; 0 means no limit
	LastRestore uint64          // id of the last restore that replaced the buckets
	Secret      wire.Secret     // seals receipts; 0 until the log has set it
	Cursors     [shelves]uint64 // the next hash that the sweep looks at
}

// Shelf names one of a store's tables.
type Shelf uint8

// The values of [Shelf].
const (
	Buckets Shelf = iota
	Parked        // see parked.go
	shelves
)

// Shelves lists all shelves.
var Shelves = [shelves]Shelf{Buckets, Parked}

// New returns an empty store in the first format, which owns no slots.
func New(c Config) *Store {
	return &Store{
		Facts:    Facts{Format: formats.First},
		Sets:     newSets(c.Decode),
		config:   c,
		holdSums: holdSums{estimates: estimates{}},
	}
}

// Table returns the records of a shelf. The caller may change the words of a record, but must leave the rest to the store.
func (st *Store) Table(shelf Shelf) *table.Table { return &st.tables[shelf] }

// Now returns the moment of the last entry.
func (f *Facts) Now() algorithm.Moment { return MomentAt(f.Timestamp, f.WallOffset) }

// MomentAt returns the moment of a timestamp.
func MomentAt(timestamp uint64, wallOffset int64) algorithm.Moment {
	wall := int64(min(timestamp, calendar.MaxTime)) + wallOffset
	return algorithm.Moment{Timestamp: timestamp, Wall: algorithm.ClampWall(wall)}
}
