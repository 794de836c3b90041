package overrides

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// Before format 11, custom limits were stored as a list that replaces all of a key's limits. Such lists stay as they
// are, so these functions compute the list that an entry of a policy file became, to show that it needs no change.

// WholeList returns the list for an entry that replaced all limits of its keys, or nil if the entry was merged instead.
func WholeList(p *api.Policy, entry *api.Override) (list []api.Limit) {
	current := policydoc.PartsFor(p, entry.ID())[0].Limits
	if !replacesAll(entry.Limits, current) {
		return nil
	}
	for _, change := range entry.Limits {
		var kept api.Limit
		if i := slices.IndexFunc(current, hasName(change.Name)); i >= 0 {
			kept.StartsOn = current[i].StartsOn
			if kept.StartsOn != 0 && entry.FromFile {
				kept.StartsOn = policy.BillingDay(&api.Override{Limits: p.Limits})
			}
			kept.Credits = current[i].Credits && change.Rate == 0
		} else if policydoc.IsUnnamedPair(p, entry.Limits) {
			continue // it is for the other part
		}
		l, _ := policy.Changed(kept, change) // an invalid result equals no stored list
		list = append(list, l)
	}
	return list
}

// replacesAll reports whether changes are complete limits that either name all current ones, or add one and omit no
// quota.
func replacesAll(changes, current []api.Limit) bool {
	isPartial := func(change api.Limit) bool { return !policy.IsComplete(change) }
	isNew := func(change api.Limit) bool { return !slices.ContainsFunc(current, hasName(change.Name)) }
	isOmitted := func(l api.Limit) bool { return !slices.ContainsFunc(changes, hasName(l.Name)) }
	isLostQuota := func(l api.Limit) bool { return isOmitted(l) && isQuota(l) }
	if slices.ContainsFunc(changes, isPartial) || slices.ContainsFunc(current, isLostQuota) {
		return false
	}
	return slices.ContainsFunc(changes, isNew) || !slices.ContainsFunc(current, isOmitted)
}

// isQuota reports whether a limit's counts would be missed if a list omitted or renamed it.
func isQuota(l api.Limit) bool {
	isLong := l.Per == api.Month || l.Per >= api.Duration(time.Hour)
	return l.Keep > 0 || l.Credits || isLong && l.Enforcement != api.EnforcementShadow
}

func hasName(name string) func(api.Limit) bool {
	return func(l api.Limit) bool { return l.Name == name }
}

// MergedList returns the list for an entry whose changes were merged into the current limits of its keys.
func MergedList(p *api.Policy, entry *api.Override, current []api.Limit) []api.Limit {
	changes := slices.Clone(entry.Limits)
	for i, change := range changes {
		if OmitsOverage(change) { // a list didn't inherit it
			changes[i].Stated = policy.StatedFields(change, change.States("rate"), true)
		}
	}
	list := policy.Apply(p, current, changes, nil)
	for i, l := range list {
		if own := policy.LimitNamed(p, l.Name); own != nil && own.Headroom == l.Headroom {
			list[i].Headroom = "" // a list inherits it, unless it has overage
		}
	}
	return list
}

// OmitsOverage reports whether a change looks like a hard cap, but would inherit overage.
func OmitsOverage(change api.Limit) bool {
	looksLikeCap := change.Per != 0 || change.States("rate")
	return looksLikeCap && !change.Overage && !change.States("overage")
}
