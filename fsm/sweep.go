package fsm

import "slices"

// The sweep deletes buckets that are full again and have no holds, because they are equivalent to new
// ones. With each entry, it checks some buckets, in the order of their hashes. The position is
// part of the state. How far it goes depends only on the entry and on the number of buckets, not
// on the layout in memory. So all replicas delete the same buckets with the same entry.
//
// The sweep checks four buckets for each new one, so it completes a pass before the table has grown by a
// third. Even if keys are never reused, only about a third of the buckets are waiting to be deleted.
// Without new buckets there is little to delete, so it checks just one bucket per eight operations.
const (
	sweepAlways  = 4       // buckets checked for an entry of operations
	sweepPerNew  = 4       // and for each new bucket
	opsPerSweep  = 8       // operations per additional bucket checked
	sweepTick    = 4096    // buckets checked for a tick
	sweepMaximum = 1 << 20 // so that the product in sweep fits in 64 bits
)

// sweep checks about budget buckets from the cursor on. With n buckets, it covers at most budget/n of the
// hash space. It never stops between equal hashes.
func (m *Machine) sweep(budget int) {
	if m.table.n == 0 {
		return
	}
	window := uint64(1) << hashBits
	if budget < m.table.n {
		window = window * uint64(min(budget, sweepMaximum)) / uint64(m.table.n)
	}
	for window > 0 && budget > 0 {
		lo := m.sweepCursor & (1<<32 - 1)
		span := min(window, 1<<32-lo) // at most to the end of the stripe
		checked, span := m.sweepStripe(uint8(m.sweepCursor>>32), lo, span, budget)
		m.sweepCursor = (m.sweepCursor + span) & (1<<hashBits - 1)
		window -= span
		budget -= checked
	}
}

// sweepStripe checks about budget buckets with tags in [lo, lo+span), and deletes the full ones. It
// returns how many it checked and how much of span it covered.
func (m *Machine) sweepStripe(stripe uint8, lo, span uint64, budget int) (checked int, covered uint64) {
	s := &m.table.stripes[stripe]
	m.swept = s.index.appendRange(m.swept[:0], uint32(lo), uint32(lo+span-1))
	if len(m.swept) > budget { // stop after a whole tag, because all replicas must delete the same buckets
		slices.Sort(m.swept)
		end := budget
		for end < len(m.swept) && slotTag(m.swept[end]) == slotTag(m.swept[end-1]) {
			end++
		}
		m.swept = m.swept[:end]
		span = uint64(slotTag(m.swept[end-1])) + 1 - lo
	}
	checked = len(m.swept)
	dead := m.swept[:0]
	for _, e := range m.swept {
		b := &m.current
		reason := b.load(s.record(slotValue(e)), &m.sets, m.stamp)
		if reason == Intact {
			if !b.isFresh(m.now) || m.holds.has(b.set.keyspace, string(recordKey(s.record(slotValue(e))))) {
				continue
			}
			m.dropped++
		} else {
			m.corrupt[reason]++
		}
		dead = append(dead, e)
	}
	m.table.dropAll(stripe, dead, &m.sets)
	return checked, span
}
