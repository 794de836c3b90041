package store

// Reports receives what a shard does with its memory. It is not part of the state, so it outlives a store.
type Reports struct {
	Counters
	Observer Observer // may be nil
}

// Counters are totals since the process started.
type Counters struct {
	Swept              uint64                  // full buckets that were deleted
	ExpiredLeaseTokens uint64                  // tokens of expired leases
	Overflowed         uint64                  // operations that used an overflow bucket
	OverflowPolicy     string                  // policy of the last of these
	Corrupt            [CorruptionKinds]uint64 // corrupt buckets that were replaced
}

// Observer receives reports on how a shard manages its memory and its ledger. The replies don't show this.
type Observer interface {
	// Swept reports that the sweep has deleted a bucket. set is encoded. Both arguments are valid only during the call.
	Swept(set []byte, key string)
	// SweptParked is the same for a parked level. Its limit is the first one in set.
	SweptParked(set []byte, key string)
	// Erased reports that the refund with this number in the entry is for a take that a reset or a restore has erased.
	Erased(offset uint32)
	// Overflowed reports that the operation with this number in the entry found no room for a new bucket.
	Overflowed(offset uint32)
}

// Reports returns where the store reports to.
func (st *Store) Reports() *Reports { return st.config.Reports }

// CountOverflow counts that something of a policy has found no room.
func (c *Counters) CountOverflow(policy string) {
	c.Overflowed++
	c.OverflowPolicy = policy
}

// Corruption says how a stored bucket was corrupt. The store replaces such a bucket with a new one.
type Corruption uint8

// The kinds of corruption.
const (
	Intact          Corruption = iota
	badSet                     // its limits are unknown, or don't match its size
	futureTimestamp            // its timestamp is later than the last entry
	badTokens                  // more tokens than the burst, or too large a debt
	badField                   // a part of a level other than its tokens is out of range
	CorruptionKinds            // the number of kinds, including Intact
)

var corruptionNames = [CorruptionKinds]string{"none", "bad_set", "future_stamp", "bad_tokens", "bad_fraction"}

// String returns the name used in metrics.
func (c Corruption) String() string { return corruptionNames[c] }
