package fsm

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/internal/table"
)

// In format 3, a tally is a hidden bucket that counts what one key was charged for one limit in one window. Only limits with keep have
// tallies. A level can't serve for that: it forgets when its window ends, and it also counts debts from the window
// before, and tokens that were forfeited by a take that waits.
//
//   - A charge counts in the window of its log entry, and so does a refund. What a refund doesn't find there, it
//     subtracts from the windows before.
//   - What a reservation or a lease gives back is subtracted from the window in which it was charged, even if that
//     has ended.
//   - A reset or an import changes only the current window.
//   - If an edit changes the current window, its tally moves along, like the used tokens of the level. But it stays if
//     the new window is shorter, which would soon be deleted with the tokens of a whole month.
//   - Tallies count against the memory of their policy. If there is no room for a new one, or if an overflow bucket was
//     charged, the window's overflow tally counts the tokens.
//   - The sweep deletes a tally once its window is no longer kept. See format3_tally_set.go.

// overflowTally is the key of a window's overflow tally.
const overflowTally = string(rune(overflowMark))

// findTally returns the place of a key's tally, and its tokens. s need not be interned.
func (st *state) findTally(s *limitSet, key string) (table.Place, int64) {
	place := st.findRecord(s, key, s.bucketHashOf(key))
	if !place.Found {
		return place, 0
	}
	return place, tokensOfTally(st.table.Get(place))
}

// putTally replaces the tally at a place. The places of other records are invalid afterwards.
func (m *Machine) putTally(s *limitSet, key string, place table.Place, tokens int64) {
	t := &m.buffers.tally
	t.edition, t.key, t.place, t.at.Stamp = edition{set: s}, key, place, m.stamp
	t.levels[0].Tokens = min(tokens, algorithm.MaxBurst)
	if tokens == 0 {
		m.deleteRecord(t)
	} else {
		m.putRecord(t)
	}
	t.key = "" // so that the entry can be freed
}

// addToTally counts tokens for a key, or as overflow.
func (m *Machine) addToTally(s *limitSet, key string, tokens int64) {
	if tokens <= 0 {
		return
	}
	place, before := m.findTally(s, key)
	if !place.Found {
		m.effects.newBuckets++
	}
	if !place.Found && !isOverflowKey(key) && !m.hasRoom(s, key) {
		m.counters.Overflowed++
		m.counters.OverflowPolicy, key = s.tally.policy, overflowTally
	}
	if isOverflowKey(key) {
		key = overflowTally
		if place, before = m.findTally(s, key); place.Found {
			s = longerKept(s, m.sets.get(m.table.Get(place).SetID())) // overrides may differ in keep
		}
	}
	m.putTally(s, key, place, before+tokens)
}

// takeFromTally subtracts up to the given tokens from what limit i of s has counted for a key, in the window that
// contains wall. It returns how many it found there.
func (m *Machine) takeFromTally(s *limitSet, i int, key string, wall, tokens int64) (taken int64) {
	if i < 0 || s.keep(i) == 0 || tokens <= 0 {
		return 0
	}
	place, before := m.findTally(m.tallySet(s, i, wall), key)
	if before == 0 {
		return 0
	}
	taken = min(tokens, before)
	m.putTally(m.sets.get(m.table.Get(place).SetID()), key, place, before-taken)
	return taken
}

// tallyTokens counts a charge to limit i of b, or a refund if tokens is negative. Call it after b is stored.
func (m *Machine) tallyTokens(b *bucket, i int, tokens int64) {
	switch {
	case b.set.keep(i) == 0:
	case tokens > 0:
		m.addToTally(m.tallySet(b.set, i, b.at.Wall), b.key, tokens)
	default:
		rest := -tokens - m.takeFromTally(b.set, i, b.key, b.at.Wall, -tokens)
		rest -= m.takeFromTally(b.set, i, overflowTally, b.at.Wall, rest)
		for wall, back := b.at.Wall, 0; rest > 0 && back < debtWindows; back++ { // the refund has paid a debt
			wall = algorithm.ClampWall(b.set.limits[i].Calendar().Start(wall) - 1)
			rest -= m.takeFromTally(b.set, i, b.key, wall, rest)
		}
	}
}

// debtWindows is how many finished windows a refund searches for the take that has left a debt.
const debtWindows = 16

// tallyPrice counts a charge to all limits of b. Call it after b is stored.
func (m *Machine) tallyPrice(b *bucket, p price) {
	for i := range b.set.keeps {
		m.tallyTokens(b, i, p.forLimit(b.set, i))
	}
}

// tallyChange counts what a take, a refund or a sync has changed. before is what b had used. Call it after b is stored.
func (m *Machine) tallyChange(op *operation, b *bucket, res *result, before *perLimit) {
	if res.paid { // a level may also have forfeited tokens, or be a shadow limit that had none
		m.tallyPrice(b, priceOf(&op.Op))
		return
	}
	for i := range b.set.keeps {
		m.tallyTokens(b, i, b.set.limits[i].Used(b.levels[i], b.at.Stamp)-before[i])
	}
}

// tallyImport sets the tallies of the limits that an import names. Call it after b is stored.
func (m *Machine) tallyImport(op *operation, b *bucket) {
	for name, tokens := range op.Costs.All() {
		if i := b.set.indexOf(name); i >= 0 && b.set.keep(i) > 0 {
			tallies := m.tallySet(b.set, i, b.at.Wall)
			place, _ := m.findTally(tallies, b.key)
			m.putTally(tallies, b.key, place, tokens)
		}
	}
}

// lacksRoomForTally reports whether limit i of b needs a new tally, and has no room for it.
func (m *Machine) lacksRoomForTally(b *bucket, i int) bool {
	if b.set.keep(i) == 0 {
		return false
	}
	tallies := m.tallySet(b.set, i, b.at.Wall)
	place, _ := m.findTally(tallies, b.key)
	return !place.Found && !m.hasRoom(tallies, b.key)
}

// describeTallies is the part of [Machine.describeUsed] for limits with keep.
func (m *Machine) describeTallies(b *bucket, res *result) {
	unswitched := b.metersEdited && b.edit == renumbered // the tallies may be missing, or in another window
	for i := range b.set.keeps {
		if b.set.keep(i) > 0 && !unswitched && !isOverflowKey(b.key) {
			tallies, _ := decodeLimitSet(b.set.encodeTallySet(i, b.at.Wall), b.set.format) // it was just encoded
			_, res.Limits[i].Used = m.findTally(tallies, b.key)
		}
	}
}

// tallyGiveBack subtracts tokens that h was charged for limit i of b, but didn't use. refunded is how many of them
// the level got back. Call it after b is stored.
func (m *Machine) tallyGiveBack(b *bucket, i int, h *hold, tokens, refunded int64) {
	if m.format != 3 { // h may still have a set with tallies
		return
	}
	j, chargedAt := h.set.indexOf(b.set.limitNames[i]), b.at.ShiftTo(h.createdAt).Wall
	tokens -= m.takeFromTally(h.set, j, b.key, chargedAt, tokens)
	tokens -= m.takeFromTally(b.set, i, b.key, b.at.Wall, min(tokens, refunded)) // an edit may have moved them
	m.takeFromTally(h.set, j, overflowTally, chargedAt, tokens)
}

// clearTallies deletes the current tallies of a bucket that is being reset.
func (m *Machine) clearTallies(b *bucket) {
	for i := range b.set.keeps {
		m.takeFromTally(b.set, i, b.key, b.at.Wall, algorithm.MaxBurst)
	}
}

// switchTallies adapts the current tallies of b to an edit. Call it before b's record gets the new limits.
//
// A limit that begins to keep usage starts with what its level has used. One that stops leaves the current window to
// its level, unless it is no longer a fixed window.
func (m *Machine) switchTallies(b *bucket) {
	if !b.place.Found {
		return
	}
	old := m.sets.get(m.table.Get(b.place).SetID())
	stored := new(bucket) // b without the charges of this operation
	m.viewBucket(stored, b.edition, b.key, b.place.Hash)
	used := stored.used()
	for i, name := range b.set.limitNames[:b.set.numKeyLimits] {
		j := old.indexOf(name)
		if j < 0 || !b.set.limits[i].Algorithm.Traits().Calendar {
			continue
		}
		if old.keep(j) > 0 && b.set.limits[i].Period() < old.limits[j].Period() {
			continue
		}
		moved := m.takeFromTally(old, j, b.key, b.at.Wall, algorithm.MaxBurst)
		if old.keep(j) == 0 { // a tally may be left from before the limit had another algorithm
			moved = max(used[i], m.takeFromTally(b.set, i, b.key, b.at.Wall, algorithm.MaxBurst))
		}
		m.tallyTokens(b, i, moved)
	}
	b.place = m.findRecord(b.set, b.key, b.place.Hash)
}

// mergeOverflowTally adds what an earlier chunk of a backup has stored to the overflow tally b.
func (st *state) mergeOverflowTally(b *bucket) {
	var before int64
	if b.place, before = st.findTally(b.set, b.key); b.place.Found {
		b.set = longerKept(b.set, st.sets.get(st.table.Get(b.place).SetID()))
		b.levels[0].Tokens = min(b.levels[0].Tokens+before, algorithm.MaxBurst)
	}
}
