package fsm

import (
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/wire"
)

// A hold lasts until it is settled or expires. There are three kinds. A reservation has charged
// tokens that may be given back. A permit counts once against every concurrency limit of its
// bucket, and so does a reservation. For leases, see lease.go.
//
//   - A hold is settled once, by an operation or when it expires. An expired reservation counts
//     as committed or as cancelled, as its creator chose. An expired permit counts as released.
//   - Permits are counted when a bucket is read, not stored in it. So none is lost if the
//     policy is edited.
//   - Expired permits never count. Expired reservations are settled by later entries, the
//     oldest first and a few at a time (sweep.go). An operation on an expired hold settles it first.
//     Settling late never refunds more than settling on time would.
//   - A settled hold is remembered for 5 minutes, for retries of the operation that
//     settled it.
//   - A reset of the bucket removes its holds, except as reset.go says. They are not remembered.
//   - If the policy is off, or would deny the hold but is in shadow mode, the hold is uncharged: it costs
//     nothing and does not count as a permit.
//   - A bucket with holds is not deleted, so that it keeps its newest limits.
//
// Captures share holds with the machine, so a hold is replaced rather than changed.
type hold struct {
	holds.Entry             // its Cost is charged to each limit, except concurrency limits
	edition                 // the limits that it was charged to
	keyHash     uint64      // api.Hash of the key that the caller asked for, which may have no bucket
	costs       wire.Costs  // per-limit costs, which override Cost
	createdAt   uint64      // stamp
	wall        int64       // the same as a time of day; only if countsByWindow
	caller      uint64      // who made it
	usage       *holdUsage  // nil unless the ledger has recorded it
	paid        payment     // only for a reservation
	budget      wire.Budget // see budgets.go

	unpaid         limitMask // limits of its set that it can give nothing back to
	kind           wire.Kind // of the operation that made it: Reserve, Acquire, or Lease
	cancelOnExpiry bool      // a reservation that is cancelled when it expires
	uncharged      bool      // it counts against no limit, for example because the policy was not enforced
	wasReset       bool      // it was charged, until a reset that kept the usage
	lapsed         bool      // it is a lease that has ended, and only waits for its report
}

// holdBytes is how much of its caller's quota a hold uses, without its key. It is part of the format.
const holdBytes = 448

func (h *hold) price() price { return price{h.Cost, h.costs} }

// fingerprint returns the fingerprint of the operation that created h.
func (h *hold) fingerprint() uint64 {
	return fingerprint(h.kind, h.set, h.keyHash, h.price(), h.budget)
}

// bucketHash returns the hash of the bucket; see limitSet.bucketHash.
func (h *hold) bucketHash() uint64 { return h.set.bucketHashOf(h.Key) }

func (h *hold) role() holds.Role {
	switch {
	case h.uncharged:
	case h.kind == wire.Acquire, h.kind == wire.Reserve && h.set.needsPermit:
		return holds.Permit
	case h.kind == wire.Lease:
		return holds.Lease
	}
	return holds.Passive
}

// nameOf identifies the bucket of a key.
func (s *limitSet) nameOf(key string) holds.Bucket {
	return holds.Bucket{Keyspace: s.keyspace, Key: key}
}

// holdStore is the index of a shard's holds, with some sums. Change it only with the methods of [state] below.
type holdStore struct {
	holds.Index[*hold]
	leaseCount   int                   // including uncharged leases, but not lapsed ones
	leasedTokens uint64                // of all leases that were charged
	estimates    map[estimateKey]int64 // sums of open reservations, for limits with a warning
}

// addHold adds a hold, and a reference to its set.
func (st *state) addHold(h *hold) {
	h.Keyspace, h.Role = h.set.keyspace, h.role()
	st.holds.Add(h)
	st.countHold(h, 1)
	h.set.refs++
}

// removeHold undoes addHold.
func (st *state) removeHold(h *hold) {
	st.holds.Remove(h)
	st.countHold(h, -1)
	st.sets.unref(h.set)
}

// replaceHold replaces a hold with a copy, after calling change for it.
func (st *state) replaceHold(h *hold, change func(*hold)) {
	st.removeHold(h)
	changed := *h
	change(&changed)
	st.addHold(&changed)
}

// countHold updates the sums when h is added (delta 1) or removed (delta -1).
func (st *state) countHold(h *hold, delta int) {
	st.callerMemory.Add(h.caller, delta*(holdBytes+len(h.Key)+len(h.costs)+h.usage.bytes()+16*len(h.paid.draws)))
	st.holds.countEstimates(h, int64(delta))
	if h.kind == wire.Lease && !h.lapsed {
		st.holds.leaseCount += delta
	}
	if h.Role == holds.Lease {
		st.holds.leasedTokens += uint64(int64(delta) * h.Cost)
	}
}
