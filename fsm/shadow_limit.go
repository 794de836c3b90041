package fsm

import "github.com/rlstore/rlstore/internal/wire"

// A shadow limit is on trial. The other limits decide as if it weren't there, and it never binds. It is charged for each
// take that passes, if it has the tokens. Otherwise, the result is shadowed, and only that limit has a wait.
//
// If all limits are on trial, package policy puts the whole set in shadow mode instead.

// limitMask has a bit for each limit of a set.
type limitMask uint32

func (m limitMask) has(i int) bool { return m>>i&1 != 0 }

func (s *limitSet) isShadow(i int) bool { return s.shadowLimits.has(i) }

// unpaid returns the shadow limits that can't pay p.
func (b *bucket) unpaid(p price) (limits limitMask) {
	if b.set.shadowLimits == 0 {
		return 0
	}
	for i := range b.set.limits {
		n := p.forLimit(b.set, i)
		if b.set.isShadow(i) && n > 0 && b.left(i) < n {
			limits |= 1 << i
		}
	}
	return limits
}

// describeUnpaid marks the result of an operation that has passed, although these shadow limits would have denied it.
func (b *bucket) describeUnpaid(res *result, p price, limits limitMask) {
	if limits == 0 {
		return
	}
	res.Shadowed = true
	for i := range b.set.limits {
		if limits.has(i) {
			wait := b.cappedWait(i, p.forLimit(b.set, i))
			res.Limits[i].RetryAfterUS = max(1, wire.CeilMicros(wait)) // even if the cost exceeds the burst
		}
	}
}
