package bucket

import "github.com/rlstore/rlstore/internal/wire"

// A shadow limit is a single limit in shadow mode. The other limits decide as if it weren't there, and it never binds.
// It is charged for each take that passes, if it has the tokens. Otherwise, the result is shadowed, and only that limit
// has a wait.
//
// If all limits are shadow limits, package policy puts the whole set in shadow mode instead.

// LimitMask has a bit for each limit of a set.
type LimitMask uint32

// Has reports whether the bit of limit i is set.
func (m LimitMask) Has(i int) bool { return m>>i&1 != 0 }

// IsShadow reports whether limit i is in shadow mode.
func (s *Set) IsShadow(i int) bool { return s.ShadowLimits.Has(i) }

// unpaid returns the shadow limits that can't pay p.
func (v View) unpaid(p Price) (limits LimitMask) {
	if v.Set.ShadowLimits == 0 {
		return 0
	}
	for i := range v.Set.Limits {
		n := p.ForLimit(v.Set, i)
		if v.Set.IsShadow(i) && n > 0 && v.left(i) < n {
			limits |= 1 << i
		}
	}
	return limits
}

// describeUnpaid marks the result of an operation that has passed, although these shadow limits would have denied it.
func (v View) describeUnpaid(res *Result, p Price, limits LimitMask) {
	if limits == 0 {
		return
	}
	res.Shadowed = true
	for i := range v.Set.Limits {
		if limits.Has(i) {
			wait := v.cappedWait(i, p.ForLimit(v.Set, i))
			res.Limits[i].RetryAfterUS = max(1, wire.CeilMicros(wait)) // even if the cost exceeds the burst
		}
	}
}
