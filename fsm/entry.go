package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// The entries of a bucket shard. Each begins with a header (see package header), followed by one of these
// bodies. Uvarints are as in encoding/binary. Other integers are little-endian.
//
// Kind 1, ops: operations from any number of callers. Each caller has a batch.
//
//	uvarint  number of distinct sets of limits; each
//	           uvarint  length, and the bytes of wire.AppendLimitSet
//	batches, at least 1, until the end of the entry; each
//	           flags, session and caller, see wire.Batch.AppendHeader
//	  uvarint  number of policies; each
//	             uvarint  index of its set in the table above
//	  uvarint  number of operations, 1 to 10,000
//	  uvarint  length in bytes of the operations, then the operations as in the binary
//	           batch of package wire
//
// The size bounds next to [wire.MaxEntry] depend on this layout.
//
// Kind 2, slots: the slots that the shard owns from now on.
//
//	uvarint  version of the slot map
//	uvarint  number of ranges; each
//	           u16 first slot, u16 last slot, u32 shard
//
// Ranges of other shards are ignored.
//
// Kind 3, tick: no body, only the timestamp of the header.
//
// Kind 4, clock: sets the time of day.
//
//	i64      time of day minus the timestamp of the header, nanoseconds
//
// Kind 5, memory limit: limits the memory for the buckets of the cluster.
//
//	uvarint  bytes; 0 means no limit
//
// Kind 6, chunk: a chunk of a backup that is being restored.
//
//	uvarint  id of the restore
//	uvarint  number of the chunk
//	         the chunk, in the format of a snapshot
//
// Kind 7, restore: ends the restore in progress, if it has this id.
//
//	uvarint  id of the restore
//	u8       1 replaces all buckets, 0 discards the chunks
//
// Kind 8, purge, from format 4 on: deletes what a deleted policy has left.
//
//	uvarint  length of its name, and the name
//	uvarint  a revision of the catalog at which it didn't exist
//
// Kind 9, gap, from format 4 on: like a clock, but the entries since the previous one may have been lost.
//
// Kind 10, fork, from format 4 on: see [Fork].
//
//	uvarint  version of the slot map, child, first slot, last slot, the child's memory limit
//	founders, until the end of the entry; each: uvarint length, and its bytes
//
// Kind 11, webhook, from format 4 on: see [EncodeWebhook].
//
//	uvarint  revision of the catalog, seed
//
// Kind 12, acks, from format 4 on: removes warnings from the outbox.
//
//	until the end of the entry; each: 16 bytes id; u8 1 if it was dropped, 0 if it was delivered
//
// Kind 13, synced ops, from format 4 on: like kind 1, if an operation adds or voids credits; see [MustSync].
//
// Kind 14, secret, from format 5 on: 16 bytes; see [EncodeSecret].
const (
	kindOps          = 1
	kindSlots        = 2
	kindTick         = 3
	kindClock        = 4
	kindMemoryLimit  = 5
	kindRestoreChunk = 6
	kindRestoreEnd   = 7
	kindPurge        = 8
	kindGap          = 9
	kindFork         = 10
	kindWebhook      = 11
	kindAcks         = 12
	kindSyncedOps    = 13
	kindSecret       = 14
)

// MustSync reports whether an entry has to wait for the disk even with --fsync-interval. A shard may lose its last
// takes and the time that has passed, but not credits that were paid for, or a restore that the catalog counts as done.
func MustSync(entry []byte) bool {
	kind := header.Kind(entry)
	return kind != kindOps && kind != kindTick && kind != kindClock && kind != kindAcks
}

// EntryWriter builds an entry of operations. Call Reset before you build another one. It is not
// safe for concurrent use.
type EntryWriter struct {
	sets     []byte // the table of sets, without its leading count
	batches  []byte
	ops      int
	mustSync bool

	index map[string]int // each set's index in the table, by its encoding
}

// Reset removes everything that was added.
func (w *EntryWriter) Reset() {
	w.sets, w.batches, w.ops, w.mustSync = w.sets[:0], w.batches[:0], 0, false
	clear(w.index)
}

// Add adds b as a batch. sets has one set for each of b's policies. Add copies b and doesn't
// check it: b must come from wire.DecodeBatch or have the same form. A malformed entry stops all
// replicas of the shard.
func (w *EntryWriter) Add(b *wire.Batch, sets []*policy.Set) {
	w.batches = b.AppendHeader(w.batches)
	w.batches = binary.AppendUvarint(w.batches, uint64(len(sets)))
	for _, s := range sets {
		w.batches = binary.AppendUvarint(w.batches, uint64(w.indexOfSet(s)))
	}
	w.batches = binary.AppendUvarint(w.batches, uint64(b.N))
	w.batches = codec.AppendBytes(w.batches, b.Ops)
	w.ops += b.N
	w.mustSync = w.mustSync || b.Has(wire.AddCredits) || b.Has(wire.VoidCredits)
}

// indexOfSet returns the index of s in the table, adding s if necessary.
func (w *EntryWriter) indexOfSet(s *policy.Set) int {
	if w.index == nil {
		w.index = map[string]int{}
	}
	i, ok := w.index[string(s.Encoded)]
	if !ok {
		i = len(w.index)
		w.index[string(s.Encoded)] = i
		w.sets = codec.AppendBytes(w.sets, s.Encoded)
	}
	return i
}

// Size returns how many bytes Seal would return now, or up to 3 more.
func (w *EntryWriter) Size() int { return header.Size + 3 + len(w.sets) + len(w.batches) }

// Ops returns the number of operations added.
func (w *EntryWriter) Ops() int { return w.ops }

// Seal returns the entry with its timestamp. The caller owns it. At least one batch must have been
// added.
func (w *EntryWriter) Seal(timestamp uint64) []byte {
	kind := uint8(kindOps)
	if w.mustSync {
		kind = kindSyncedOps
	}
	e := header.Begin(make([]byte, 0, w.Size()), kind)
	e = binary.AppendUvarint(e, uint64(len(w.index)))
	e = append(e, w.sets...)
	e = append(e, w.batches...)
	return header.Seal(e, timestamp)
}

// EncodeSlots returns an entry that sets which slots the shard owns. The shard ignores ranges that belong to
// other shards. version is the slot map's version.
func EncodeSlots(timestamp, version uint64, ranges []api.SlotRange) []byte {
	e := header.Begin(nil, kindSlots)
	e = binary.AppendUvarint(e, version)
	e = binary.AppendUvarint(e, uint64(len(ranges)))
	for _, r := range ranges {
		e = binary.LittleEndian.AppendUint16(e, r.From)
		e = binary.LittleEndian.AppendUint16(e, r.To)
		e = binary.LittleEndian.AppendUint32(e, r.Shard)
	}
	return header.Seal(e, timestamp)
}

// EncodeTick returns an entry that has only a timestamp.
func EncodeTick(timestamp uint64) []byte {
	return header.Seal(header.Begin(nil, kindTick), timestamp)
}

const maxWallOffset = 1<<62 - 1 // so that its sum with a timestamp fits in 64 bits

// EncodeClock returns an entry that sets the time of day to wall, in nanoseconds since
// 1970.
func EncodeClock(timestamp uint64, wall int64) []byte {
	return encodeTimeOfDay(kindClock, timestamp, wall)
}

// EncodeGap is like [EncodeClock], but also says that the log lacks whatever happened between its last entry and wall.
// Receipts and leases from that time then count as erased.
func EncodeGap(timestamp uint64, wall int64) []byte { return encodeTimeOfDay(kindGap, timestamp, wall) }

func encodeTimeOfDay(kind uint8, timestamp uint64, wall int64) []byte {
	offset := algorithm.ClampWall(wall) - int64(min(timestamp, calendar.MaxTime))
	e := header.Begin(nil, kind)
	e = binary.LittleEndian.AppendUint64(e, uint64(min(max(offset, -maxWallOffset), maxWallOffset)))
	return header.Seal(e, timestamp)
}

// MaxMemoryLimit is the highest limit on bucket memory. Its product with a number of slots fits in 64 bits.
const MaxMemoryLimit = 1 << 51

// EncodeMemoryLimit returns an entry that limits the cluster's bucket memory, in bytes.
// 0 means no limit.
func EncodeMemoryLimit(timestamp uint64, limit int64) []byte {
	e := header.Begin(nil, kindMemoryLimit)
	e = binary.AppendUvarint(e, uint64(min(max(limit, 0), MaxMemoryLimit)))
	return header.Seal(e, timestamp)
}
