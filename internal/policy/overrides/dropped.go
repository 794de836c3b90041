package overrides

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// AddLosses adds to the response to a write what the catalog doesn't report. previous applied to its keys, or is nil.
func AddLosses(p *api.Policy, previous, write, stored *api.Override) {
	hadSharedPlan := previous != nil && previous.Plan != "" && previous.ID() != write.ID()
	switch {
	case write.Merge && hadSharedPlan && !IsTemporary(write): // the plan stays, but only for the other keys
		left := api.Override{Key: write.Key, Network: write.Network, Plan: previous.Plan, StartsOn: previous.StartsOn}
		stored.Replaced = append(stored.Replaced, left)
	case len(stored.Replaced) > 0 && stored.Replaced[0].Action == "": // unlike a node's copy, the response never lags
		previous = &stored.Replaced[0]
	}
	stored.Dropped = Dropped(p, cmp.Or(previous, stored.Then), write)
}

// Dropped returns the names of the billed limits that a key of p loses, or whose overage it loses, if after replaces
// before. nil stands for the policy's own limits. A key that is denied is served nothing, so it loses no billing.
func Dropped(p *api.Policy, before, after *api.Override) []string {
	switch {
	case after == nil:
	case after.Action == api.ActionDeny, IsBan(after):
		return nil
	case after.Merge:
		limits, err := Merge(p, before, 0, after)
		if err != nil { // it will be rejected
			return nil
		}
		after = &api.Override{Limits: limits}
	}
	return DroppedLimits(ChargedLimits(p, before), ChargedLimits(p, after))
}

// ChargedLimits returns the limits that a key with the override o is charged to whenever it isn't denied.
func ChargedLimits(p *api.Policy, o *api.Override) []api.Limit {
	switch {
	case o == nil:
		return p.Limits
	case o.Action == api.ActionAllow:
		return nil
	case o.Action != "":
		return ChargedLimits(p, o.Then)
	}
	return policy.InheritedLimitsOf(p, o)
}

// DroppedLimits is like [Dropped] for two lists of limits.
func DroppedLimits(before, after []api.Limit) (names []string) {
	for _, old := range before {
		continues := func(l api.Limit) bool {
			isSame := l.Name == old.Name && (l.Keep > 0 || l.Credits)
			isNew := !slices.ContainsFunc(before, func(other api.Limit) bool { return other.Name == l.Name })
			isRenamed := l.Per == old.Per && isNew && wire.TraitsOf(l).Calendar
			return (isSame || isRenamed) && (l.Overage || !old.Overage)
		}
		isBilled := old.Keep > 0 || old.Credits
		if isBilled && !slices.ContainsFunc(after, continues) {
			names = append(names, old.Name)
		}
	}
	return names
}
