package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// usage counts the buckets of a policy. It is part of the state, but can be derived from the buckets, so snapshots
// omit it.
type usage struct {
	sets  int // interned sets of the policy
	keys  int // buckets, excluding tallies, blocks, overflow and pool buckets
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
	switch {
	case s.owner != "":
	case isOverflowKey(key):
		st.overflowBuckets += delta
	case !strings.HasPrefix(key, poolKey):
		s.usage.keys += delta
	}
}

// share returns the shard's share of a cluster-wide limit, rounded up.
func (o *ownedSlots) share(limit int64) int {
	return int((uint64(limit)*uint64(o.count) + api.Slots - 1) / api.Slots)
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
	switch {
	case strings.HasPrefix(s.keyspace, wire.AdHocPrefix):
		return wire.AdHocPrefix
	case s.owner != "":
		return s.owner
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
		// This is the cutoff for overflow buckets. It is three times hasRoom's cutoff for new keys.
		return s.usage.bytes+setBytes > 3*m.freeMemory()
	}
	return setBytes > m.freeMemory() && m.table.Get(b.place).SetID() != s.id
}

// CountKeys returns how many buckets each policy has, excluding overflow, pool and warning buckets.
func (m *Machine) CountKeys() map[string]int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	keys := map[string]int{}
	for keyspace, u := range m.sets.usage { // order-free: sums
		if !strings.Contains(keyspace, warningMark) {
			policy, _ := api.CutAnonymous(strings.TrimSuffix(keyspace, poolMark))
			keys[policy] += u.keys
		}
	}
	return keys
}
