package fsm

import (
	"encoding/binary"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// Two settings bound the memory for buckets: each policy's MaxKeys, and the cluster's bucket memory (see
// [EncodeMemoryLimit]). A shard's share of each is proportional to the number of slots it owns. If there is no room for
// a new key's bucket, the key shares an overflow bucket with others.
//
//   - A policy stops growing once it uses as much memory as remains free, so there is always room for
//     other policies. Existing buckets stay, even if a limit is lowered.
//   - If a policy has a pool, all its keys are in one shard, which gets all of MaxKeys.
//   - A policy has 1,024 overflow buckets for each distinct list of limits, because an override
//     must not change the limits of other keys. The hash of a key decides which one it uses.
//   - Overflow buckets are ordinary buckets with a reserved key. They count toward memory but not toward
//     MaxKeys, and are created even when there is no room. A reset never changes one.
//
// All inline and external limits count as one policy. Callers can invent any number of them, and each needs memory
// for its set and its overflow buckets. So two more rules apply, and operations that break them fail:
//
//   - Once these limits use three times as much memory as remains free, they get no more overflow buckets.
//   - Once their sets alone use more memory than remains free, an existing bucket can't switch to other limits.

// loadOverflow loads the bucket that op must use if there is no room for a new one.
func (m *Machine) loadOverflow(b *bucket, op *operation) {
	key := op.set.overflowKey(op.keyHash)
	m.loadBucket(b, op.set, key, op.set.hashOf(key))
	m.counters.Overflowed++
	m.counters.OverflowPolicy = op.set.name
	m.effects.newBuckets++ // so that the sweep makes room
	if o := m.options.Observer; o != nil {
		o.Overflowed(op.offset)
	}
}

// usage counts the buckets of a policy. It is part of the state, but can be derived from the buckets, so snapshots
// omit it.
type usage struct {
	sets  int // interned sets of the policy
	keys  int // buckets, excluding overflow and pool buckets
	bytes int // of all buckets, see bucketBytes
}

// indexBytes is the average index space per bucket. It is part of the format.
const indexBytes = 16

// bucketBytes returns the memory accounted to a key's bucket. Unlike actual memory use, it is the same on
// all replicas.
func (s *limitSet) bucketBytes(key string) int {
	return table.RecordSize(len(key), s.levelWords) + indexBytes
}

// countBucket updates the counters when a bucket is added (delta 1) or removed (delta -1).
func (st *state) countBucket(s *limitSet, key string, delta int) {
	s.usage.bytes += delta * s.bucketBytes(key)
	st.bucketMemory += delta * s.bucketBytes(key)
	if isOverflowKey(key) {
		st.overflowBuckets += delta
	} else if !strings.HasPrefix(key, poolKey) {
		s.usage.keys += delta
	}
}

// share returns the shard's share of a cluster-wide limit, rounded up.
func (o *ownedSlots) share(limit int64) int {
	return int((uint64(limit)*uint64(o.count) + api.Slots - 1) / api.Slots)
}

// needsOverflowBucket reports whether a loaded bucket is new, and there is no room to store it.
func (m *Machine) needsOverflowBucket(b *bucket) bool {
	return !b.place.Found && !m.hasRoom(b.set, b.key)
}

// hasRoom reports whether a key may get a new bucket.
func (m *Machine) hasRoom(s *limitSet, key string) bool {
	if s.maxKeys == 0 && m.memoryLimit == 0 || s.off {
		return true
	}
	keys := int(s.maxKeys)
	if !s.pooled { // a pooled policy keeps all its keys in this shard
		keys = m.owned.share(s.maxKeys)
	}
	if s.maxKeys != 0 && s.usage.keys >= keys {
		return false
	}
	size := s.bucketBytes(key)
	return m.memoryLimit == 0 || s.usage.bytes+size <= m.freeMemory()-size
}

// freeMemory returns the unused part of the shard's share of the bucket memory.
func (m *Machine) freeMemory() int { return m.owned.share(m.memoryLimit) - m.bucketMemory }

// usageKey returns the name under which the set's usage is counted.
func (s *limitSet) usageKey() string {
	if strings.HasPrefix(s.keyspace, wire.AdHocPrefix) {
		return wire.AdHocPrefix
	}
	return s.keyspace
}

// bytesPerSet is roughly how much memory a set uses. It is part of the format.
const bytesPerSet = 1 << 10

var errAdHocFull = opError{api.TooManyRequests,
	"inline limits have used up their share of the bucket memory; use fewer different limits, or a policy"}

// adHocIsFull reports whether b has inline or external limits, and there is no memory left for them.
func (m *Machine) adHocIsFull(b *bucket) bool {
	s := b.set
	if m.memoryLimit == 0 || s.usageKey() != wire.AdHocPrefix {
		return false
	}
	setBytes := s.usage.sets * bytesPerSet
	if !b.place.Found {
		// New keys get no buckets once these limits use as much memory as remains free. For overflow buckets, the
		// cutoff is three times as much.
		return s.usage.bytes+setBytes > 3*m.freeMemory()
	}
	return setBytes > m.freeMemory() && m.table.Get(b.place).LimitsID() != s.id
}

// overflowMark is the first byte of the keys of overflow buckets. No other key starts with it, because
// callers can't use control characters.
const overflowMark = 0

func isOverflowKey(key string) bool { return key != "" && key[0] == overflowMark }

// overflowKey returns the key of the overflow bucket for a key with this hash.
func (s *limitSet) overflowKey(keyHash uint64) string {
	b := [11]byte{overflowMark}
	binary.BigEndian.PutUint16(b[1:], uint16(keyHash%api.Slots/4)) // one of 1,024
	binary.BigEndian.PutUint64(b[3:], s.limitsHash)
	return string(b[:])
}

// overflowVariant returns a stand-in for s that tells the caller that an overflow bucket made the decision.
// It is only good for replies.
func (s *limitSet) overflowVariant() *limitSet {
	set, _, _ := wire.CutLimitSet(s.encodedForReply)
	set.Source = wire.FromOverflow
	return &limitSet{encodedForReply: wire.AppendLimitSet(nil, &set)}
}
