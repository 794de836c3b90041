package fsm

import "github.com/rlstore/rlstore/fsm/internal/table"

// These numbers set the pace of [Machine.expire] and [Machine.sweep]. They are part of the format.
const (
	sweepPerEntry     = 4    // buckets checked for an entry of operations
	sweepPerNewBucket = 4    // and for each bucket that it creates
	opsPerSweep       = 8    // operations per additional bucket checked
	sweepPerTick      = 4096 // buckets checked for a tick

	// sweepGrace is how long a bucket stays after it was last stored, from format 3 on. Most buckets are full again
	// within milliseconds, and deleting them only to create them again costs more than the takes themselves.
	// There is no grace where it could keep a new key from getting a bucket: with max_keys, or if memory gets scarce.
	sweepGrace = 1000 * millisecond

	expirePerEntry = 4    // expired holds settled for an entry of operations
	expirePerOp    = 2    // and for each of its operations
	expirePerTick  = 4096 // expired holds settled for a tick

	// forgetPerEntry is how many expired answers an entry removes, on top of one for each answer it can add.
	forgetPerEntry = 1024
)

// expire settles at most budget expired holds, and removes expired answers.
func (m *Machine) expire(budget int) {
	m.expireHolds(budget)
	budget += forgetPerEntry
	m.forgetResults(budget)
	m.sessions.Expire(m.stamp, budget)
	m.settled.Expire(m.stamp, budget)
}

// sweep checks about budget buckets. It deletes those that are full again and have no holds, because they are
// equivalent to new ones. It goes in the order of their hashes, and its position is part of the state. How far it
// goes depends only on the entry and on the number of buckets, not on the layout in memory.
// So all replicas delete the same buckets at the same entry.
//
// The sweep checks four buckets for each new one, so it completes a pass before the table has grown by a
// third. Even if keys are never reused, only about a third of the buckets past their grace are waiting to be deleted.
// Without new buckets there is little to delete, so it checks just one bucket per eight operations.
func (m *Machine) sweep(budget int) {
	b := &m.buffers.swept
	roomy := m.format >= 3 && (m.memoryLimit == 0 || m.usedMemory() < m.freeMemory()/4)
	m.sweepCursor = m.table.Sweep(m.sweepCursor, budget, func(r table.Record) (drop bool) {
		if s := m.sets.get(r.SetID()); roomy && m.stamp-r.Stamp() < sweepGrace && s != nil && s.maxKeys == 0 {
			return false
		}
		switch reason := b.unpack(r, &m.sets, m.stamp); {
		case reason != Intact:
			m.counters.Corrupt[reason]++
		case b.set.tally != nil:
			if m.moment().Wall < b.set.tally.until {
				return false
			}
		case b.isFresh(m.moment()) && !m.holds.Has(b.set.nameOf(r.Key())):
			m.counters.Swept++
			if o := m.options.Observer; o != nil && !isBaseline(r.Key()) {
				o.Swept(b.set.encoded, r.Key())
			}
		default:
			return false
		}
		m.releaseRecord(r, false)
		return true
	})
	m.sweepParked(budget)
}
