package overrides

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Stacks returns the stacks that match an explained key. The narrowest comes first.
func Stacks(x *api.Explanation) (stacks []*api.Override) {
	if x.Override != nil {
		stacks = append(stacks, x.Override)
	}
	for i := range x.Wider {
		stacks = append(stacks, &x.Wider[i])
	}
	return stacks
}

// Covering returns the stacks that match all keys of an id, the narrowest first. x explains its target.
func Covering(x *api.Explanation, id api.OverrideID) []*api.Override {
	return slices.DeleteFunc(Stacks(x), func(stack *api.Override) bool {
		return id.Network != "" && !IsShared(*stack) // an IPv6 caller's key looks like a network
	})
}

// Current returns the first of [Covering], or nil.
func Current(x *api.Explanation, id api.OverrideID) *api.Override {
	if stacks := Covering(x, id); len(stacks) > 0 {
		return stacks[0]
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

// Shape returns the limits of part, which is p or its anonymous part, for the keys that these stacks match, the
// narrowest first. It is an estimate, because a response doesn't say whether a boost is a minimum or a maximum, or
// whether its limits are a list from before format 11.
func Shape(p, part *api.Policy, stacks []*api.Override) []api.Limit {
	limits := part.Limits
	var changes []*api.Override
	for _, stack := range stacks {
		changes = append(changes, Of(stack)...)
		if plan := Find(stack, api.KindTrial, api.KindPlan); plan != nil {
			limits = policy.LimitsOf(p, plan)
			break
		}
	}
	for _, layer := range slices.Backward(changes) {
		limits = policy.Apply(p, limits, layer.Limits, nil)
	}
	return limits
}

// Decider returns the stack that decides between allow, deny and limits, or nil. It assumes format 12, in which a deny
// on a tag also covers the keys that have their own plan or contract.
func Decider(stacks []*api.Override) *api.Override {
	for i, stack := range stacks {
		if Find(stack, api.KindAction, api.KindTrial, api.KindContract, api.KindPlan) == nil {
			continue
		}
		isExempt := stack.Action == api.ActionAllow && i == 0 // a narrower boost lifts an allow
		if tag := slices.IndexFunc(stacks, DeniesTag); tag >= 0 && !isExempt && stack.Action != api.ActionDeny {
			return stacks[tag]
		}
		return stack
	}
	return nil
}

// IsTag reports whether an id is a tag's pattern, such as {acme}*.
func IsTag(id api.OverrideID) bool {
	_, hasTwin := Twin(id)
	return hasTwin && strings.HasSuffix(id.Key, "*")
}

// DeniesTag reports whether a write, or the top of a stack, is a deny on a tag.
func DeniesTag(o *api.Override) bool { return o.Action == api.ActionDeny && IsTag(o.ID()) }

// Twin returns the id of {acme} for that of {acme}*, and the reverse. ok is false for any other id.
func Twin(id api.OverrideID) (twin api.OverrideID, ok bool) {
	key, isPattern := api.CutPattern(id.Key)
	twin.Key = key
	if !isPattern {
		twin.Key += "*"
	}
	return twin, id.Action == "" && key == "{"+api.Tag(key)+"}"
}
