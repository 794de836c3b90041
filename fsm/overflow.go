package fsm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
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
	if m.format >= 4 && !op.set.pooled && uint64(op.slot) != op.keyHash%api.Slots {
		m.tagsOverflowed = true
	}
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

func isOverflowKey(key string) bool { return key != "" && key[0] == overflowMark }

const overflowKeyLen = 11

// overflowKey returns the key of the overflow bucket for a key with this hash.
func (s *limitSet) overflowKey(keyHash uint64) string {
	b := [overflowKeyLen]byte{overflowMark}
	binary.BigEndian.PutUint16(b[1:], uint16(keyHash%api.Slots/4)) // one of 1,024
	binary.BigEndian.PutUint64(b[3:], s.limitsHash)
	return string(b[:])
}

// overflowSlots returns the slots whose keys may have used an overflow bucket, unless it belongs to a pool. A key's hash
// chooses both its slot and that bucket, so there are only four, until a key with a tag has overflowed.
func (st *state) overflowSlots(key string) (first, last uint16) {
	if st.tagsOverflowed || st.format < 4 || len(key) != overflowKeyLen {
		return 0, api.Slots - 1
	}
	first = binary.BigEndian.Uint16([]byte(key[1:3])) * 4 % api.Slots
	return first, first + 3
}

// baseline returns the baseline for a copy of an overflow bucket.
//
// A fork or a restore gives an overflow bucket to every shard whose keys may have used it. From
// format 4 on, all but one also get a baseline: a second copy that no key uses. A listing subtracts it, so that each token
// counts once. The sweep deletes it like any bucket.
func (b bucket) baseline() bucket {
	b.key += "-"
	b.place = table.Place{Hash: b.set.bucketHashOf(b.key)}
	return b
}

func isBaseline(key string) bool { return isOverflowKey(key) && len(key) == overflowKeyLen+1 }

// needsOverflowBucket reports whether a loaded bucket is new, and there is no room to store it.
func (m *Machine) needsOverflowBucket(b *bucket) bool {
	return !b.place.Found && !b.revived && b.credits.wallet == nil && !m.hasRoom(b.set, b.key)
}
