package retries

// A queue can't have gaps, so a fork replaces it by two new ones. Takes wait for the fork, so [IDs.Prepare] fills those
// in advance. They aren't part of the state: they only mirror the oldest results, and expire with them.

// division holds the results of one queue as the planned fork will leave them.
type division struct {
	parent, child     Side
	next              uint64 // the results with lower numbers have been divided
	staying, arriving savedResults
	lost, gained      map[holder]usage // by the parent, and by the child
}

// holder is what a result counts against.
type holder struct {
	caller uint64
	setID  uint32
}

type usage struct{ results, bytes int }

func (ids *IDs) queues() [2]*savedResults { return [...]*savedResults{&ids.lasting, &ids.disposable} }

// Plan says how the next [IDs.Divide] will divide the results.
func (ids *IDs) Plan(parent, child Side) {
	for _, q := range ids.queues() {
		q.division = &division{parent: parent, child: child, lost: map[holder]usage{}, gained: map[holder]usage{}}
	}
}

// Prepare applies the plan to at most budget results of each kind, and reports whether none are left.
func (ids *IDs) Prepare(budget int) (isDone bool) {
	isDone = true
	for _, q := range ids.queues() {
		d, end := q.division, q.Head()+uint64(q.Len())
		d.next = max(d.next, q.Head())
		for range min(end-d.next, uint64(budget)) {
			d.follow(q.Get(d.next), (*savedResults).push, 1)
			d.next++
		}
		isDone = isDone && d.next == end
	}
	return isDone
}

// follow repeats a push (delta 1) or a pop (delta -1) on each side that has the result.
func (d *division) follow(saved *Saved, change func(*savedResults, *Saved), delta int) {
	count := func(all map[holder]usage) {
		h := holder{saved.caller, saved.SetID}
		all[h] = usage{all[h].results + delta, all[h].bytes + delta*saved.bytes()}
		if all[h].results == 0 {
			delete(all, h)
		}
	}
	if saved.belongsTo(d.parent) {
		change(&d.staying, saved)
	} else {
		count(d.lost)
	}
	if saved.belongsTo(d.child) {
		change(&d.arriving, saved)
		count(d.gained)
	}
}

func (saved *Saved) belongsTo(side Side) bool {
	own, first := saved.slots()
	return own == anySlot || side.owns(own) || side.owns(first)
}

// Divide moves or copies results to the empty store of a child, as planned. They keep their set ids. It passes the
// numbers of results that the child gets to adopt, and the numbers that leave ids to release.
func (ids *IDs) Divide(to *IDs, adopt, release func(setID uint32, results int)) {
	ids.Prepare(ids.Len())
	for i, q := range ids.queues() {
		d := q.division
		*q, *to.queues()[i] = d.staying, d.arriving
		for h, u := range d.gained { // order-free: sums
			to.memory.Add(h.caller, u.bytes)
			adopt(h.setID, u.results)
		}
		for h, u := range d.lost { // order-free: sums
			ids.memory.Add(h.caller, -u.bytes)
			release(h.setID, u.results)
		}
	}
}
