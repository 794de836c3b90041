package policy

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Dropped returns the names of the billed limits that a key of p loses, or whose overage it loses, if after replaces
// before. nil stands for the policy's own limits. A key that is denied is served nothing, so it loses no billing.
func Dropped(p *api.Policy, before, after *api.Override) []string {
	if after != nil && (after.Action == api.ActionDeny || after.Action == api.ActionBan) {
		return nil
	}
	return DroppedLimits(chargedLimits(p, before), chargedLimits(p, after))
}

// chargedLimits returns the limits that a key with the override o is charged to whenever it isn't denied.
func chargedLimits(p *api.Policy, o *api.Override) []api.Limit {
	switch {
	case o == nil:
		return p.Limits
	case o.Action == api.ActionAllow:
		return nil
	case o.Action != "":
		return chargedLimits(p, o.Then)
	}
	return InheritedLimitsOf(p, o)
}

// DroppedLimits is like [Dropped] for two lists of limits.
func DroppedLimits(before, after []api.Limit) (names []string) {
	for _, old := range before {
		continues := func(l api.Limit) bool {
			isSame := l.Name == old.Name && (l.Keep > 0 || l.Credits)
			isRenamed := l.Per == old.Per && indexOf(before, l.Name) < 0 && wire.TraitsOf(l).Calendar
			return (isSame || isRenamed) && (l.Overage || !old.Overage)
		}
		isBilled := old.Keep > 0 || old.Credits
		if isBilled && !slices.ContainsFunc(after, continues) {
			names = append(names, old.Name)
		}
	}
	return names
}
