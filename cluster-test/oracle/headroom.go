package oracle

// This file models what an operation sees of a limit with headroom or credits. The rules are in docs/budgets.md and
// docs/credits.md.

// Headroom returns how many tokens a request must leave.
func (l *Limit) Headroom(priority bool) int64 {
	if priority {
		return 0
	}
	return (l.Burst*int64(l.headroom) + 99) / 100
}

// usable returns the tokens of limit i that the current operation may use. It can be negative.
func (b *bucket) usable(i int) int64 {
	l, left := &b.set.Limits[i], b.left(i)
	if l.Credits {
		left = max(0, left) + b.wallet.balance(b.at.wall) - b.wallet.debt()
	}
	return left - l.Headroom(b.priority)
}

// size returns how many tokens the key can use of limit i in all, but at least 1.
func (b *bucket) size(i int) int64 {
	l := &b.set.Limits[i]
	if l.Credits {
		return max(1, l.Burst+b.wallet.balance(b.at.wall)+b.wallet.spentInWindow())
	}
	return l.Burst
}

// untilUsable returns the nanoseconds until limit i allows a cost, or until it is full if it never does.
func (b *bucket) untilUsable(i int, cost int64) uint64 {
	switch l := &b.set.Limits[i]; {
	case cost == 0, l.Credits && b.usable(i) >= cost:
		return 0
	case l.Credits:
		return b.untilCovered(i, cost+l.Headroom(b.priority))
	default:
		return b.until(i, min(cost+l.Headroom(b.priority), l.Burst))
	}
}
