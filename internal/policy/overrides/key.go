package overrides

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Stacks returns the stacks that match an explained key. The first applies, and each uncovers the next when it ends.
func Stacks(x *api.Explanation) (stacks []*api.Override) {
	if x.Override != nil {
		stacks = append(stacks, x.Override)
	}
	for i := range x.Wider {
		stacks = append(stacks, &x.Wider[i])
	}
	return stacks
}

// Current returns the stack that applies to the keys of an id, or nil. x explains the id's key, pattern or network.
func Current(x *api.Explanation, id api.OverrideID) *api.Override {
	for _, stack := range Stacks(x) {
		if id.Network == "" || IsShared(*stack) { // an IPv6 caller's key looks like a network
			return stack
		}
	}
	return nil
}

// Applying is like [Current], but for the id of a ban, it returns that ban or nil.
func Applying(x *api.Explanation, id api.OverrideID) *api.Override {
	if id.Action != api.ActionBan {
		return Current(x, id)
	}
	if i := slices.IndexFunc(x.Bans, func(ban api.Override) bool { return ban.ID() == id }); i >= 0 {
		return &x.Bans[i]
	}
	return nil
}

// Base returns the layer whose limits an explained key has, even under a ban or a temporary action, or nil.
func Base(x *api.Explanation) *api.Override {
	if x.Override != nil && x.Override.Action == "" {
		return x.Override
	}
	return x.LimitsFrom
}

// Limits returns the limits of an explained key of p, with all that they inherit. part is p or its anonymous part.
func Limits(p, part *api.Policy, x *api.Explanation) []api.Limit {
	base := Base(x)
	if base == nil {
		return policy.StartingOn(x.BillingDay, part.Limits)
	}
	return policy.InheritedLimitsOf(part, &api.Override{Limits: writtenLimits(p, base, x.BillingDay)})
}

// writtenLimits returns the limits of a layer. The months of a temporary one start on the key's day, unless they say.
func writtenLimits(p *api.Policy, layer *api.Override, day int64) []api.Limit {
	limits := slices.Clone(policy.LimitsOf(p, layer))
	for i, l := range limits {
		if l.Per == api.Month && IsTemporary(layer) {
			limits[i].StartsOn = cmp.Or(l.StartsOn, day)
		}
	}
	return limits
}
