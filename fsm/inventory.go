package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// NewestCatalogRevision returns the newest catalog revision that the shard still refers to, through a policy, a
// restore or the webhook setting.
func (m *Machine) NewestCatalogRevision() uint64 {
	stats := m.Stats()
	newest := max(stats.LastRestoreID, stats.PendingRestoreID, stats.Webhook.Revision)
	for _, revision := range m.PolicyRevisions() { // order-free: a maximum
		newest = max(newest, revision)
	}
	return newest
}

// PolicyRevisions returns the newest revision of each policy that the shard still refers to. It reads all buckets.
func (m *Machine) PolicyRevisions() map[string]uint64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	sets := m.store.Sets.ByID()
	bySet := make([]uint64, len(sets))
	for _, h := range m.store.Holds.All() {
		bySet[h.Set.ID] = max(bySet[h.Set.ID], h.Revision)
	}
	for s, rec := range m.store.All(store.Buckets) {
		bySet[s.ID] = max(bySet[s.ID], store.RevisionIn(s, rec.Words()))
	}
	newest := map[string]uint64{}
	for id, s := range sets {
		if s != nil {
			name := bucket.PolicyOf(s.Keyspace)
			newest[name] = max(newest[name], s.OwnRevision, bySet[id])
		}
	}
	return newest
}

// CountKeys returns how many buckets each policy has, excluding overflow, pool and warning buckets.
func (m *Machine) CountKeys() map[string]int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	keys := map[string]int{}
	for keyspace, size := range m.store.Sizes() { // order-free: sums
		if !legacy.HasWarnings(keyspace) {
			keys[bucket.PolicyOf(keyspace)] += size.Keys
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
		if bytes > 0 && keyspace != wire.AdHocPrefix && !legacy.HasWarnings(keyspace) {
			sums[bucket.PolicyOf(keyspace)] += bytes
		}
	}
	for keyspace, size := range m.store.Sizes() { // order-free: sums
		add(keyspace, size.Bytes)
	}
	for policy, memory := range m.ledger.BytesByPolicy() {
		add(policy, memory.Bytes)
	}
	return sums
}

// PolicySize is what counts against a policy's shares of bucket-memory and max_keys in one shard.
type PolicySize struct {
	ledger.Memory        // its Bytes include the buckets and their limits
	Keys, PooledKeys int // a policy has both for a while after it gets or loses a pool
}

// PolicySizes returns the size of each policy, named as in [Footprint]. It reads counters, and no records.
func (m *Machine) PolicySizes() map[string]PolicySize {
	m.mu.RLock()
	defer m.mu.RUnlock()
	sizes := map[string]PolicySize{}
	for policy, memory := range m.ledger.BytesByPolicy() {
		sizes[policy] = PolicySize{Memory: memory}
	}
	for keyspace, stored := range m.store.Sizes() { // order-free: sums
		if legacy.HasWarnings(keyspace) {
			continue
		}
		policy, isPooled := strings.CutSuffix(keyspace, bucket.PoolMark)
		size := sizes[policy]
		size.Bytes += stored.Bytes + stored.SetBytes
		if isPooled {
			size.PooledKeys = stored.Keys
		} else {
			size.Keys = stored.Keys
		}
		sizes[policy] = size
	}
	return sizes
}

// UnconfirmedLeases returns how many leases have tokens that count as usage only once their holders report them.
func (m *Machine) UnconfirmedLeases() (n int) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, h := range m.store.Holds.All() {
		if h.IsUnconfirmed() {
			n++
		}
	}
	return n
}
