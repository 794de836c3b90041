package fsm

import (
	"errors"

	"github.com/rlstore/rlstore/fsm/bucket"
)

// These numbers set the pace at which entries remove what has expired. They are part of the format.
//
// The sweep checks four buckets for each new one, so it completes a pass before the table has grown by a
// third. Even if keys are never reused, only about a third of the buckets past their grace are waiting to be deleted.
// Without new buckets there is little to delete, so it checks just one bucket per eight operations.
const (
	sweepPerEntry     = 4    // buckets checked for an entry of operations
	sweepPerNewBucket = 4    // and for each bucket that it creates
	opsPerSweep       = 8    // operations per additional bucket checked
	SweepPerTick      = 4096 // buckets checked for a tick

	expirePerEntry = 4    // expired holds settled for an entry of operations
	expirePerOp    = 2    // and for each of its operations
	expirePerTick  = 4096 // expired holds settled for a tick
)

// TickAfter is how long a shard is idle before its leader proposes a tick, in nanoseconds.
const TickAfter = uint64(5000 * bucket.Millisecond)

// sweepAfter sweeps the buckets and the ledger after an entry with some operations, which has added records to the ledger.
func (st *state) sweepAfter(ops, newRecords int) {
	st.store.Sweep(sweepPerEntry + ops/opsPerSweep + st.store.NewBuckets*sweepPerNewBucket)
	st.ledger.Sweep(st.store.Now(), sweepPerEntry+newRecords*sweepPerNewBucket, st.accounting.IsReserved)
}

func (st *state) applyTick(body []byte) error {
	if len(body) != 0 {
		return errors.New("a tick must have no body")
	}
	st.decider.Expire(expirePerTick)
	st.store.Sweep(SweepPerTick)
	st.ledger.Sweep(st.store.Now(), SweepPerTick, st.accounting.IsReserved)
	return nil
}
