package check

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
)

// This file models how a shard settles expired holds.

// dueHold is the time when a hold may expire.
type dueHold struct {
	expires uint64
	name    bucketName
}

func (o *oracle) schedule(h dueHold) {
	o.due = insertSorted(o.due, h, func(h dueHold) uint64 { return h.expires })
}

// insertSorted adds v to a list that is sorted by key.
func insertSorted[T any, K cmp.Ordered](list []T, v T, key func(T) K) []T {
	i := sort.Search(len(list), func(i int) bool { return key(list[i]) > key(v) })
	return slices.Insert(list, i, v)
}

// overdueHold is an expired hold in at least one possible state of its bucket.
type overdueHold struct {
	dueHold
	id   [16]byte
	sure bool // all states have it
}

// overdue returns the expired holds, the oldest first, and removes them from the queue.
func (o *oracle) overdue() (all []overdueHold) {
	met := map[bucketName]bool{}
	for len(o.due) > 0 && o.due[0].expires <= o.now {
		name := o.due[0].name
		o.due = o.due[1:]
		if met[name] {
			continue
		}
		met[name] = true
		states := o.stored(name)
		seen := map[overdueHold]int{}
		for _, b := range states {
			for k := 0; b != nil && k < len(b.holds); k++ {
				if h := &b.holds[k]; !h.aliveAt(o.now) {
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
func (o *oracle) expire(limit int) {
	before, maybe := 0, 0 // how many earlier holds certainly exist, and how many might
	for _, h := range o.overdue() {
		surely := before+maybe < limit
		if before < limit {
			o.lapse(h.name, h.id, surely)
		}
		if !surely {
			o.schedule(h.dueHold)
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
func (o *oracle) lapse(name bucketName, id [16]byte, sure bool) {
	var after []*bucket
	var ends []*ending
	var back int64
	for _, stored := range o.stored(name) {
		h := stored.find(id)
		if h != nil && h.aliveAt(o.now) { // renewed, unlike in another state
			h = nil
		}
		if h == nil || !sure {
			after = addState(after, stored)
			ends = append(ends, o.ends.recall(id, o.now)...)
		}
		if h == nil {
			continue
		}
		b := possible(stored, h.set, o.instant())[0]
		b.adopt(h.set)
		for _, b := range o.join(b) {
			e, changed := b.lapse(name, id)
			if !changed {
				b = stored.withHolds(b.holds, o.instant())
			}
			after = addState(after, b)
			if e != nil {
				ends, back = append(ends, e), max(back, e.given)
			}
		}
	}
	o.set(name, after[:min(len(after), maxPossible)])
	if slices.ContainsFunc(ends, func(e *ending) bool { return e != nil }) {
		o.ends.add(id, ends)
	}
	if back > 0 {
		o.back = append(o.back, returned{name, back})
	}
}

// lapse ends an expired hold. "Then a reservation counts as committed as it was made, or as cancelled, whichever it
// chose, and a permit as released." Leases are forgotten.
func (b *bucket) lapse(name bucketName, id [16]byte) (e *ending, changed bool) {
	switch h := b.find(id); {
	case h.kind == Lease:
		b.drop(id)
		return nil, false
	case h.kind == Acquire:
		return b.settle(name, id, Release, price{})
	case h.cancels:
		return b.settle(name, id, Cancel, price{})
	default:
		return b.settle(name, id, Commit, h.price())
	}
}

// returned records the tokens that an expired reservation returned.
type returned struct {
	name   bucketName
	tokens int64
}
