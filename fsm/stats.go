package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// Corruption says how a stored bucket was corrupt. The machine replaces such a bucket with a new one.
type Corruption = store.Corruption

// The first value of [Corruption], which says that there is none, and the number of values.
const (
	Intact          = store.Intact
	CorruptionKinds = store.CorruptionKinds
)

// Stats describes the state of a machine after its last entry.
type Stats struct {
	Format    uint8
	Index     uint64 // of the last entry applied
	Timestamp uint64 // cluster time, nanoseconds

	Buckets            int   // including parked levels and the records of the ledger
	OverflowBuckets    int   // how many of Buckets are overflow buckets
	TableBytes         int   // size of their records, without the index
	BucketMemory       int   // their size and that of their limits, as counted against ShardMemoryLimit
	ClusterMemoryLimit int64 // limit for the buckets of all shards; 0 if there is none
	ShardMemoryLimit   int   // the shard's share of ClusterMemoryLimit
	Sets               int   // distinct sets of limits
	RequestIDs         int   // remembered request ids
	Sessions           int
	Holds              int    // live reservations, permits and leases
	SettledHolds       int    // remembered reservations and permits that have ended
	CallerMemory       int    // for sessions, holds and request ids; may exceed MaxCallerMemory by one answer, or after a fork
	MaxCallerMemory    int    // the limit for CallerMemory; see Options.CallerMemory
	Leases             int    // how many of Holds are leases
	LeasedTokens       uint64 // tokens of the live leases
	LastRestoreID      uint64 // id of the last completed restore from a backup
	PendingRestoreID   uint64 // id of the restore in progress, or 0
	RestoreChunks      int    // chunks of that restore received so far
	SlotMapVersion     uint64 // version of the slot map, or 0 if the shard owns no slots yet
	Slots              int    // how many the shard owns
	WallOffset         int64  // time of day minus Timestamp, nanoseconds; 0 if it was never set

	HasSecret bool `json:",omitempty"` // see [EncodeSecret]

	Webhook WebhookState
	Outbox  outbox.Backlog

	Counters
}

// Counters are totals since the process started. They are not part of the state.
type Counters = store.Counters

// publishStats makes the state after an entry available to Stats.
func (m *Machine) publishStats() {
	st := m.store
	leases, leasedTokens := st.Leases()
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	m.published = st.Owned
	m.stats = Stats{
		Format:             st.Format,
		Index:              st.Index,
		Timestamp:          st.Timestamp,
		Buckets:            st.Len() + m.ledger.Len(),
		OverflowBuckets:    st.OverflowBuckets(),
		TableBytes:         m.tableBytes(),
		BucketMemory:       st.UsedMemory(),
		ClusterMemoryLimit: st.MemoryLimit,
		ShardMemoryLimit:   st.Owned.Share(st.MemoryLimit),
		Sets:               st.Sets.Len(),
		HasSecret:          st.Secret != wire.Secret{},
		RequestIDs:         m.decider.RequestIDs.Len(),
		Sessions:           m.decider.Sessions.Len(),
		Holds:              st.Holds.Len(),
		SettledHolds:       m.decider.Settled.Len(),
		CallerMemory:       m.callerMemory.Used(),
		MaxCallerMemory:    m.maxCallerMemory(),
		Leases:             leases,
		LeasedTokens:       leasedTokens,
		LastRestoreID:      st.LastRestore,
		PendingRestoreID:   m.restore.id,
		RestoreChunks:      len(m.restore.chunks),
		SlotMapVersion:     st.Owned.Version,
		Slots:              st.Owned.Len(),
		WallOffset:         st.WallOffset,
		Webhook:            m.webhook,
		Outbox:             m.outbox.Backlog(),
		Counters:           m.reports.Counters,
	}
}

func (st *state) tableBytes() int { return st.store.TableBytes() + st.ledger.TableBytes() }

// Stats returns the statistics as of the last entry. It may be called from any goroutine.
func (m *Machine) Stats() Stats {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	return m.stats
}

// Slots returns the slots that the shard owns.
func (m *Machine) Slots() []api.SlotRange {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	return m.published.Ranges(m.shard)
}

// Owns reports whether the shard owns a slot.
func (m *Machine) Owns(slot uint16) bool {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	return m.published.Has(slot)
}
