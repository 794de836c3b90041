package store

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Two settings bound the memory for buckets: each policy's MaxKeys, and the cluster's bucket memory. A shard's share
// of each is proportional to the number of slots it owns. If there is no room for a new key's bucket, the key shares an
// overflow bucket with others.
//
//   - A policy gets no new keys once it uses as much memory as remains free, which leaves room for
//     other policies. Existing buckets stay, even if a limit is lowered.
//   - A key that an operator has named only needs free memory. It still counts toward both bounds for the others.
//   - If a policy has a pool, all its keys are in one shard, which gets all of MaxKeys. So does the shard of a slot
//     that was set apart, because its tag may have any number of keys.
//   - A policy has 1,024 overflow buckets for each distinct list of limits, because an override
//     must not change the limits of other keys. The hash of a key decides which one it uses.
//   - Overflow buckets are ordinary buckets with a reserved key. They count toward memory but not toward
//     MaxKeys, and are created even when there is no room. A reset never changes one.
//   - The ledger counts toward the memory, too. A key that it knows keeps its own rows and refunds, so those can
//     use up the room of all policies.
//
// All inline and external limits count as one policy. Callers can invent any number of them, and each needs memory
// for its set and its overflow buckets. So two more rules apply, and operations that break them fail:
//
//   - Once these limits use three times as much memory as remains free, they get no more overflow buckets.
//   - Once their sets alone use more memory than remains free, an existing bucket can't switch to other limits.

// NeedsOverflowBucket reports whether a loaded bucket is new, and there is no room to store it.
func (st *Store) NeedsOverflowBucket(b *bucket.Bucket) bool {
	return !b.Place.Found && !st.mayAdd(b)
}

func (st *Store) mayAdd(b *bucket.Bucket) bool {
	return b.Revived || b.Credits.Wallet != nil || st.HasRoom(b.Set, b.Key)
}

// NoteOverflow records that a key with this hash and slot uses an overflow bucket of s.
func (st *Store) NoteOverflow(s *bucket.Set, keyHash uint64, slot uint16) {
	hasTag := !s.Pooled && uint64(slot) != keyHash%api.Slots
	if hasTag && formats.Splits.In(st.Format) {
		st.TagsOverflowed = true
	}
	st.config.Reports.CountOverflow(s.Policy)
	st.NewBuckets++ // so that the sweep makes room
}

// OverflowMark begins the keys of overflow buckets. No other key starts with it, because callers can't use control
// characters.
const OverflowMark = "\x00"

// IsOverflowKey reports whether a key is that of an overflow bucket or its baseline.
func IsOverflowKey(key string) bool { return key != "" && key[0] == OverflowMark[0] }

const overflowKeyLen = 11

// OverflowKey returns the key of the overflow bucket for a key with this hash.
func OverflowKey(s *bucket.Set, keyHash uint64) string {
	b := [overflowKeyLen]byte{OverflowMark[0]}
	binary.BigEndian.PutUint16(b[1:], uint16(keyHash%api.Slots/4)) // one of 1,024
	binary.BigEndian.PutUint64(b[3:], s.LimitsHash)
	return string(b[:])
}

// OverflowSlots returns the slots whose keys may have used an overflow bucket, unless it belongs to a pool. A key's hash
// chooses both its slot and that bucket, so there are only four, until a key with a tag has overflowed.
func (st *Store) OverflowSlots(key string) (first, last uint16) {
	if st.TagsOverflowed || !formats.Splits.In(st.Format) || len(key) != overflowKeyLen {
		return 0, api.Slots - 1
	}
	first = binary.BigEndian.Uint16([]byte(key[1:3])) * 4 % api.Slots
	return first, first + 3
}

// BaselineOf returns the baseline for a copy of an overflow bucket.
//
// A fork or a restore gives an overflow bucket to every shard whose keys may have used it. All but one also get a
// baseline: a second copy that no key uses. A listing subtracts it, so that each token counts once. The sweep deletes it
// like any bucket.
func BaselineOf(b *bucket.Bucket) *bucket.Bucket {
	baseline := *b
	baseline.Key += "-"
	baseline.Place = table.Place{Hash: b.Set.BucketHashOf(baseline.Key)}
	return &baseline
}

// IsBaseline reports whether a key is that of a baseline.
func IsBaseline(key string) bool { return IsOverflowKey(key) && len(key) == overflowKeyLen+1 }

// MergeOverflow prepares b to replace an overflow bucket that an earlier chunk of a backup has stored. It keeps the
// lower of the two levels for each limit.
func (st *Store) MergeOverflow(b *bucket.Bucket) {
	st.Relocate(b)
	var old bucket.Bucket
	if !b.Place.Found || st.Unpack(&old, st.Record(b.Place)) != Intact {
		return
	}
	if old.Set.Format != b.Set.Format { // the backup was saved while the shards switched formats
		return
	}
	for i := range b.Set.Limits {
		l := &b.Set.Limits[i]
		if l.Left(&old.Levels[i], b.At.Timestamp) < l.Left(&b.Levels[i], b.At.Timestamp) {
			b.Levels[i] = old.Levels[i]
		}
	}
}

// OverflowKeys returns the keys under which the policy of s may have overflow buckets or baselines. Don't change it.
func (st *Store) OverflowKeys(s *bucket.Set) map[string]int { return st.overflowKeys[memoryKey(s)] }
