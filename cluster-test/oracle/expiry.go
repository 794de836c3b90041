package oracle

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file models how a shard settles expired holds.

// dueHold is the time when a hold may expire.
type dueHold struct {
	expires uint64
	name    BucketName
}

func (m *model) schedule(h dueHold) {
	i := sort.Search(len(m.due), func(i int) bool { return m.due[i].expires > h.expires })
	m.due = slices.Insert(m.due, i, h)
}

// overdueHold is an expired hold in at least one possible state of its bucket.
type overdueHold struct {
	dueHold
	id   [16]byte
	sure bool // all states have it
}

// overdue returns the expired holds, the oldest first, and removes them from the queue.
func (m *model) overdue() (all []overdueHold) {
	met := map[BucketName]bool{}
	for len(m.due) > 0 && m.due[0].expires <= m.now {
		name := m.due[0].name
		m.due = m.due[1:]
		if met[name] {
			continue
		}
		met[name] = true
		states := m.stored(name)
		seen := map[overdueHold]int{}
		for _, b := range states {
			for k := 0; b != nil && k < len(b.holds); k++ {
				if h := &b.holds[k]; !h.aliveAt(m.now) {
					seen[overdueHold{dueHold{h.expires, name}, h.id, false}]++
				}
			}
		}
		for h, n := range seen {
			h.sure = n == len(states)
			all = append(all, h)
		}
	}
	slices.SortFunc(all, func(a, b overdueHold) int {
		return cmp.Or(cmp.Compare(a.expires, b.expires), bytes.Compare(a.id[:], b.id[:]))
	})
	return all
}

// expire settles expired holds, the oldest first. The store settles at most limit of them.
func (m *model) expire(limit int) {
	before, maybe := 0, 0 // how many earlier holds certainly exist, and how many might
	for _, h := range m.overdue() {
		surely := before+maybe < limit
		if before < limit {
			m.lapse(h.name, h.id, surely)
		}
		if !surely {
			m.schedule(h.dueHold)
		}
		if h.sure {
			before++
		} else {
			maybe++
		}
	}
}

// lapse ends an expired hold in each possible state of its bucket. If the store may not have settled it, the old
// states remain possible.
func (m *model) lapse(name BucketName, id [16]byte, sure bool) {
	var after []*bucket
	var ends []*ending
	var back int64
	for _, stored := range m.stored(name) {
		h := stored.find(id)
		if h != nil && h.aliveAt(m.now) { // renewed, unlike in another state
			h = nil
		}
		if h == nil || !sure {
			after = addState(after, stored)
			ends = append(ends, m.ends.recall(id, m.now)...)
		}
		if h == nil {
			continue
		}
		b := possible(stored, h.set, m.instant())[0]
		b.adopt(h.set)
		for _, b := range m.join(b) {
			e, changed := b.lapse(name, id)
			if !changed {
				b = stored.withHolds(b.holds, m.instant())
			}
			after = addState(after, b)
			if e != nil {
				ends, back = append(ends, e), max(back, e.given)
			}
		}
	}
	m.set(name, after[:min(len(after), maxPossible)])
	if slices.ContainsFunc(ends, func(e *ending) bool { return e != nil }) {
		m.ends.add(id, ends)
	}
	if back > 0 {
		m.back = append(m.back, Returned{name, back})
	}
}

// lapse ends an expired hold. "Then a reservation counts as committed as it was made, or as cancelled, whichever it
// chose, and a permit as released." Leases are forgotten.
func (b *bucket) lapse(name BucketName, id [16]byte) (e *ending, changed bool) {
	switch h := b.find(id); {
	case h.kind == wire.Lease:
		b.drop(id)
		return nil, false
	case h.kind == wire.Acquire:
		return b.settle(name, id, wire.ReleasePermit, Price{})
	case h.cancels:
		return b.settle(name, id, wire.CancelReservation, Price{})
	default:
		return b.settle(name, id, wire.CommitReservation, h.price())
	}
}

// Returned records the tokens that a hold returned to its bucket.
type Returned struct {
	Bucket BucketName
	Tokens int64
}
