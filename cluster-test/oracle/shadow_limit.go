package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// This file models limits in shadow mode. The rules are in fsm/bucket/shadow_limit.go.

// unpaid returns the shadow limits that lack the tokens for cost.
func (b *bucket) unpaid(cost Price) (limits []int) {
	for i := range b.set.Limits {
		if l := &b.set.Limits[i]; l.Shadow && cost.Of(l) > max(0, b.left(i)) {
			limits = append(limits, i)
		}
	}
	return limits
}

// allowDespite answers an operation that was charged to all limits but the unpaid ones.
func (b *bucket) allowDespite(unpaid []int, cost Price) outcome {
	out := b.allow()
	for _, i := range unpaid {
		out.answer.Shadowed, out.answer.Limits[i].RetryAfterMS = true, max(1, millis(b.untilAffords(i, cost)))
	}
	return out
}

// WithinLimits reports whether the operation passed all limits that are not shadow limits.
func (a *Answer) WithinLimits() bool {
	wouldDeny := func(l api.LimitState) bool { return l.Shadow && l.RetryAfterMS > 0 }
	return a.Allowed && (!a.Shadowed || slices.ContainsFunc(a.Limits, wouldDeny))
}
