package fsm

import "github.com/rlstore/rlstore/fsm/outbox"

// Corruption says how a stored bucket was corrupt. The machine replaces such a bucket with a new one.
type Corruption uint8

// The kinds of corruption.
const (
	Intact          Corruption = iota
	badSet                     // its limits are unknown, or don't match its size
	futureStamp                // its stamp is later than the last entry
	badTokens                  // more tokens than the burst, or too large a debt
	badField                   // a part of a level other than its tokens is out of range
	CorruptionKinds            // the number of kinds, including Intact
)

var corruptionNames = [CorruptionKinds]string{"none", "bad_set", "future_stamp", "bad_tokens", "bad_fraction"}

// String returns the name used in metrics.
func (c Corruption) String() string { return corruptionNames[c] }

// Stats describes the state of a machine after its last entry.
type Stats struct {
	Format uint8
	Index  uint64 // of the last entry applied
	Stamp  uint64 // cluster time, nanoseconds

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
	CallerMemory       int    // for sessions, holds and request ids; may exceed MaxCallerMemory by one answer
	MaxCallerMemory    int    // the limit for CallerMemory; see Options.CallerMemory
	Leases             int    // how many of Holds are leases
	LeasedTokens       uint64 // tokens of the live leases
	LastRestoreID      uint64 // id of the last completed restore from a backup
	PendingRestoreID   uint64 // id of the restore in progress, or 0
	RestoreChunks      int    // chunks of that restore received so far
	SlotMapVersion     uint64 // version of the slot map, or 0 if the shard owns no slots yet
	Slots              int    // how many the shard owns
	WallOffset         int64  // time of day minus Stamp, nanoseconds; 0 if it was never set

	Webhook WebhookState
	Outbox  outbox.Backlog

	Counters
}

// Counters are totals since the process started. They are not part of the state.
type Counters struct {
	Swept              uint64                  // full buckets that were deleted
	ExpiredLeaseTokens uint64                  // tokens of expired leases
	Overflowed         uint64                  // operations that used an overflow bucket
	OverflowPolicy     string                  // policy of the last of these
	Corrupt            [CorruptionKinds]uint64 // corrupt buckets that were replaced
}

// publishStats makes the state after an entry available to Stats.
func (m *Machine) publishStats() {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	m.published = m.owned
	m.stats = Stats{
		Format:             m.format,
		Index:              m.index,
		Stamp:              m.stamp,
		Buckets:            m.table.Len() + m.parked.Len() + m.ledger.Len(),
		OverflowBuckets:    m.overflowBuckets,
		TableBytes:         m.tableBytes(),
		BucketMemory:       m.usedMemory(),
		ClusterMemoryLimit: m.memoryLimit,
		ShardMemoryLimit:   m.owned.share(m.memoryLimit),
		Sets:               len(m.sets.byBytes),
		RequestIDs:         m.requestIDs.Len(),
		Sessions:           m.sessions.Len(),
		Holds:              m.holds.Len(),
		SettledHolds:       m.settled.Len(),
		CallerMemory:       m.callerMemory.Used(),
		MaxCallerMemory:    m.callerMemory.Total,
		Leases:             m.holds.leaseCount,
		LeasedTokens:       m.holds.leasedTokens,
		LastRestoreID:      m.restore.lastFinished,
		PendingRestoreID:   m.restore.id,
		RestoreChunks:      len(m.restore.chunks),
		SlotMapVersion:     m.owned.version,
		Slots:              m.owned.count,
		WallOffset:         m.wallOffset,
		Webhook:            m.webhook,
		Outbox:             m.outbox.Backlog(),
		Counters:           m.counters,
	}
}

func (st *state) tableBytes() int {
	return st.table.Bytes() + st.parked.Bytes() + st.ledger.TableBytes()
}

// Stats returns the statistics as of the last entry. It may be called from any goroutine.
func (m *Machine) Stats() Stats {
	m.statsMu.Lock()
	defer m.statsMu.Unlock()
	return m.stats
}
