package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire"
)

// policyMemory counts the buckets and sets of a policy. It is part of the state, but can be derived from them, so
// snapshots omit it.
type policyMemory struct {
	sets     int // interned sets
	setBytes int // see setBytes
	keys     int // buckets, excluding parked levels, overflow and pool buckets
	bytes    int // of all buckets and parked levels, see bucketBytes
}

// bucketBytes returns the memory accounted to a key's bucket. Unlike actual memory use, it is the same on
// all replicas.
func (s *limitSet) bucketBytes(key string) int {
	return table.RecordSize(len(key), s.recordWords()) + table.IndexBytes
}

// bytesPerSet is roughly how much memory a set uses. It is part of the format.
const bytesPerSet = 1 << 10

// setBytes returns the memory accounted to a set from format 4 on. Ad hoc limits have a rule of their own; see
// [Machine.adHocIsFull].
func setBytes(set *wire.LimitSet, encodedLen int) int {
	if strings.HasPrefix(set.Policy, wire.AdHocPrefix) {
		return 0
	}
	parts := len(set.Limits) + len(set.AllMeters()) // each may have its own copy of the time zone's changes
	return bytesPerSet + 2*encodedLen + parts*160 + (2+parts)*8*len(set.Zone)
}

// countBucket updates the counters when a bucket is added (delta 1) or removed (delta -1).
func (st *state) countBucket(s *limitSet, key string, parked bool, delta int) {
	s.memory.bytes += delta * s.bucketBytes(key)
	st.bucketMemory += delta * s.bucketBytes(key)
	switch {
	case s.owner != "", parked:
	case isOverflowKey(key):
		st.overflowBuckets += delta
	case !strings.HasPrefix(key, poolKey):
		s.memory.keys += delta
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
	if setApart := m.owned.count == 1 && m.format >= 4; !s.pooled && !setApart { // see overflow.go
		keys = m.owned.share(s.maxKeys)
	}
	if s.maxKeys != 0 && s.memory.keys >= keys {
		return false
	}
	return m.hasMemory(s, s.bucketBytes(key))
}

// hasMemory reports whether the policy of s may grow by size bytes.
func (m *Machine) hasMemory(s *limitSet, size int) bool {
	return m.memoryLimit == 0 || m.memoryOf(s)+size <= m.freeMemory()-size
}

// memoryOf returns the memory accounted to the policy of s.
func (m *Machine) memoryOf(s *limitSet) int {
	return s.memory.bytes + s.memory.setBytes + m.ledger.BytesOf(s.account())
}

// usedMemory returns what counts against the shard's share of the bucket memory.
func (st *state) usedMemory() int { return st.bucketMemory + st.sets.bytes + st.ledger.Bytes() }

// freeMemory returns the unused part of the shard's share of the bucket memory.
func (m *Machine) freeMemory() int { return m.owned.share(m.memoryLimit) - m.usedMemory() }

// memoryKey returns the name under which the set's memory is counted.
func (s *limitSet) memoryKey() string {
	switch {
	case strings.HasPrefix(s.keyspace, wire.AdHocPrefix):
		return wire.AdHocPrefix
	case s.owner != "":
		return s.owner
	}
	return s.keyspace
}

var errAdHocFull = opError{api.TooManyRequests,
	"inline limits have used up their share of the bucket memory; use fewer different limits, or a policy"}

// adHocIsFull reports whether b has inline or external limits, and there is no memory left for them.
func (m *Machine) adHocIsFull(b *bucket) bool {
	s := b.set
	if m.memoryLimit == 0 || s.memoryKey() != wire.AdHocPrefix {
		return false
	}
	setBytes := s.memory.sets * bytesPerSet
	if !b.place.Found {
		// This is the cutoff for overflow buckets. It is three times hasRoom's cutoff for new keys.
		return m.memoryOf(s)+setBytes > 3*m.freeMemory()
	}
	return setBytes > m.freeMemory() && m.table.Get(b.place).SetID() != s.id
}

// CountKeys returns how many buckets each policy has, excluding overflow, pool and warning buckets.
func (m *Machine) CountKeys() map[string]int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	keys := map[string]int{}
	for keyspace, u := range m.sets.memory { // order-free: sums
		if !strings.Contains(keyspace, warningMark) {
			keys[policyOf(keyspace)] += u.keys
		}
	}
	return keys
}

// PolicyMemory returns the memory for the buckets and the ledger of each named policy that has any, in bytes.
func (m *Machine) PolicyMemory() map[string]int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	sums := map[string]int{}
	add := func(keyspace string, bytes int) {
		if bytes > 0 && keyspace != wire.AdHocPrefix && !strings.Contains(keyspace, warningMark) {
			sums[policyOf(keyspace)] += bytes
		}
	}
	for keyspace, u := range m.sets.memory { // order-free: sums
		add(keyspace, u.bytes)
	}
	for policy, bytes := range m.ledger.BytesByPolicy() {
		add(policy, bytes)
	}
	return sums
}

// policyOf returns the catalog's name for the policy of a keyspace.
func policyOf(keyspace string) string {
	policy, _ := api.CutAnonymous(strings.TrimSuffix(keyspace, poolMark))
	return policy
}
