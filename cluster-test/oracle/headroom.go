package oracle

// This file models what an operation sees of a limit with headroom. The rules are in docs/budgets.md.

// Headroom returns how many tokens a request must leave.
func (l *Limit) Headroom(priority bool) int64 {
	if priority {
		return 0
	}
	return (l.Burst*int64(l.headroom) + 99) / 100
}

// usable returns the tokens of limit i that the current operation may use. It can be negative.
func (b *bucket) usable(i int) int64 {
	return b.left(i) - b.set.Limits[i].Headroom(b.priority)
}

// untilUsable returns the nanoseconds until limit i allows a cost, or until it is full if it never does.
func (b *bucket) untilUsable(i int, cost int64) uint64 {
	if cost == 0 {
		return 0
	}
	l := &b.set.Limits[i]
	return b.until(i, min(cost+l.Headroom(b.priority), l.Burst))
}
