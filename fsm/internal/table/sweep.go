package table

import "slices"

// Sweep visits about budget records, from the hash cursor on, and deletes those for which drop returns true.
// It returns the cursor for the next call. With n records, it covers at most budget/n of all hashes.
//
// Which records it visits depends only on their hashes, not on the layout in memory. Their order may vary.
func (t *Table) Sweep(cursor uint64, budget int, drop func(Record) bool) uint64 {
	if t.records == 0 {
		return cursor
	}
	window := uint64(1) << HashBits
	if budget < t.records {
		const maxBudget = 1 << 20 // so that the product fits in 64 bits
		window = window * uint64(min(budget, maxBudget)) / uint64(t.records)
	}
	for window > 0 && budget > 0 {
		visited, covered := t.sweepStripe(cursor, window, budget, drop)
		cursor = (cursor + covered) % (1 << HashBits)
		window -= covered
		budget -= visited
	}
	return cursor
}

// sweepStripe sweeps at most window hashes, and stops at the end of the cursor's stripe. It returns how many
// records it visited and how many hashes it covered.
func (t *Table) sweepStripe(cursor, window uint64, budget int, drop func(Record) bool) (visited int, covered uint64) {
	s, first := t.stripeOf(cursor), tagOf(cursor)
	last := uint32(min(uint64(first)+window, 1<<32) - 1)
	t.swept = s.index.AppendRange(t.swept[:0], first, last)
	if len(t.swept) > budget { // stop after a whole tag, because the order within one depends on the layout
		slices.Sort(t.swept)
		last = t.swept[budget-1].Tag()
	}
	for _, e := range t.swept {
		if e.Tag() > last {
			break
		}
		visited++
		if drop(s.record(e.Value())) {
			t.markDead(s, e.Tag(), e.Value())
		}
	}
	t.compact(s)
	return visited, uint64(last-first) + 1
}
