package policy

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// overrideLimits returns the limits of an override of p, with what they inherit from p's limits.
func overrideLimits(p *api.Policy, limits []api.Limit, format uint8) []api.Limit {
	limits = slices.Clone(limits)
	for i := range limits {
		l := &limits[i]
		if j := indexOf(p.Limits, l.Name); j >= 0 && l.Keep == 0 && wire.TraitsOf(*l).Calendar {
			l.Keep = p.Limits[j].Keep
		}
	}
	if !formats.ExtendedSets.In(format) {
		return limits
	}
	credits := CreditHeir(p, limits)
	for i, parent := range parentsOf(p, limits) {
		l := &limits[i]
		l.Credits, l.Headroom = i == credits, cmp.Or(l.Headroom, parent.Headroom)
		if !wire.TraitsOf(*l).Permits {
			l.WarnAt = cmp.Or(l.WarnAt, parent.WarnAt)
		}
		if l.Overage {
			l.Keep = cmp.Or(l.Keep, parent.Keep)
			l.Overage = l.Keep > 0 // if an edit has removed the policy's keep, nobody could bill the tokens
		}
		if l.Overage {
			l.Headroom = ""
		}
	}
	return limits
}

// parentsOf returns, for each limit of an override, the limit of p whose place it takes, or the zero value. That is the
// one with its name, or else one with the same algorithm and period whose place is still free.
func parentsOf(p *api.Policy, limits []api.Limit) []api.Limit {
	parents := make([]api.Limit, len(limits))
	for i, l := range limits {
		j := indexOf(p.Limits, l.Name)
		if j < 0 {
			j = slices.IndexFunc(p.Limits, func(own api.Limit) bool {
				return own.Algorithm == l.Algorithm && own.Per == l.Per &&
					indexOf(limits, own.Name) < 0 && indexOf(parents, own.Name) < 0
			})
		}
		if j >= 0 {
			parents[i] = p.Limits[j]
		}
	}
	return parents
}

// CreditHeir returns the index of the limit of an override that inherits p's credits, or -1.
func CreditHeir(p *api.Policy, limits []api.Limit) int {
	i := slices.IndexFunc(parentsOf(p, limits), hasCredits)
	if i < 0 || !wire.TraitsOf(limits[i]).Calendar || limits[i].Enforcement != "" {
		return -1
	}
	return i
}

// allowsNothing reports whether no tokens of l can be taken. A plan means that. In other limits of an override, it means that an
// edit of the policy has removed the credits or the overage that they relied on.
func allowsNothing(l api.Limit) bool { return l.Rate == 0 && l.Max == 0 && !l.Credits && !l.Overage }

func indexOf(limits []api.Limit, name string) int {
	return slices.IndexFunc(limits, func(l api.Limit) bool { return l.Name == name })
}
