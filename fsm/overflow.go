package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
)

// Two settings bound the memory for buckets: each policy's MaxKeys, and the cluster's bucket memory (see
// [EncodeMemoryLimit]). A shard's share of each is proportional to the number of slots it owns. If there is no room for
// a new key's bucket, the key shares an overflow bucket with others.
//
//   - A policy stops growing once it uses as much memory as remains free, so there is always room for
//     other policies. Existing buckets stay, even if a limit is lowered.
//   - If a policy has a pool, all its keys are in one shard, which gets all of MaxKeys. So does the shard of a slot
//     that was set apart, because its tag may have any number of keys.
//   - A policy has 1,024 overflow buckets for each distinct list of limits, because an override
//     must not change the limits of other keys. The hash of a key decides which one it uses.
//   - Overflow buckets are ordinary buckets with a reserved key. They count toward memory but not toward
//     MaxKeys, and are created even when there is no room. A reset never changes one.
//   - The ledger counts toward the memory, too. A key that it knows keeps its own rows; see [Machine.accountOf].
//
// All inline and external limits count as one policy. Callers can invent any number of them, and each needs memory
// for its set and its overflow buckets. So two more rules apply, and operations that break them fail:
//
//   - Once these limits use three times as much memory as remains free, they get no more overflow buckets.
//   - Once their sets alone use more memory than remains free, an existing bucket can't switch to other limits.

// loadOverflow loads the bucket that op must use if there is no room for a new one.
func (m *Machine) loadOverflow(b *bucket, op *operation) {
	key := op.set.overflowKey(op.keyHash)
	m.loadBucket(b, op.edition, key, op.set.bucketHashOf(key))
	m.counters.Overflowed++
	m.counters.OverflowPolicy = op.set.policyName
	m.effects.newBuckets++ // so that the sweep makes room
	if o := m.options.Observer; o != nil {
		o.Overflowed(op.offset)
	}
}

// overflowMark is the first byte of the keys of overflow buckets. No other key starts with it, because
// callers can't use control characters.
const overflowMark = 0

// slotsPerOverflowBucket makes 1,024 buckets. A key with a tag can be in any of them, whatever its slot.
const slotsPerOverflowBucket = 4

func isOverflowKey(key string) bool { return key != "" && key[0] == overflowMark }

// overflowKey returns the key of the overflow bucket for a key with this hash.
func (s *limitSet) overflowKey(keyHash uint64) string {
	b := [11]byte{overflowMark}
	binary.BigEndian.PutUint16(b[1:], uint16(keyHash%api.Slots/slotsPerOverflowBucket))
	binary.BigEndian.PutUint64(b[3:], s.limitsHash)
	return string(b[:])
}

// needsOverflowBucket reports whether a loaded bucket is new, and there is no room to store it.
func (m *Machine) needsOverflowBucket(b *bucket) bool {
	return !b.place.Found && !b.revived && !m.hasRoom(b.set, b.key)
}
