package hazards

import (
	"regexp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// Counts of a shorter period than this are soon gone anyway, so an edit may refill them.
const longPeriod = api.Duration(time.Hour)

// An override must not turn a limit with at least this period into a short one.
const quotaPeriod = api.Duration(24 * time.Hour)

func lasts(l api.Limit, period api.Duration) bool { return l.Per == api.Month || l.Per >= period }

// matters reports whether a limit's counts are worth protecting: it is billed, or enforced over at least a period.
func matters(l api.Limit, period api.Duration) bool {
	return policy.IsBilled(l) || lasts(l, period) && l.Enforcement != api.EnforcementShadow
}

// automaticName matches the names that a limit gets from its position in a list.
var automaticName = regexp.MustCompile(`^(default|pool|(limit|pool)-\d+)$`)

// successors returns, for each limit in old, the limit in next that continues it, or nil.
func successors(old, next []api.Limit) []*api.Limit {
	hasShifted := func(a, b api.Limit) bool {
		areAutomatic := automaticName.MatchString(a.Name) && automaticName.MatchString(b.Name)
		a.Name = b.Name
		return areAutomatic && a == b && len(old) != len(next)
	}
	found, isTaken := make([]*api.Limit, len(old)), make([]bool, len(next))
	for _, continues := range []func(a, b api.Limit) bool{ // the best evidence first
		func(a, b api.Limit) bool { return a == b },
		hasShifted,
		func(a, b api.Limit) bool { return a.Name == b.Name && a.Per == b.Per },
		func(a, b api.Limit) bool { return a.Per == b.Per },
		func(a, b api.Limit) bool { return a.Name == b.Name },
	} {
		for i := range old {
			for j := range next {
				if found[i] == nil && !isTaken[j] && continues(old[i], next[j]) {
					found[i], isTaken[j] = &next[j], true
				}
			}
		}
	}
	return found
}

// renamed finds the long limits that would start full, because counts are stored under a limit's name.
func renamed(subject string, old, next []api.Limit) (list []Hazard) {
	for i, l := range successors(old, next) {
		if l == nil || l.Name == old[i].Name || !matters(old[i], longPeriod) {
			continue
		}
		advice := ""
		if automaticName.MatchString(l.Name) {
			advice = ", and name the other limits too"
		}
		list = append(list, hazard("%s would start with a full quota, because the limit %q (per %s) would be renamed "+
			"to %q; to keep its counts, write name: %[2]s in it%[5]s", subject, old[i].Name, l.Per, l.Name, advice))
	}
	return list
}

// endedBilling finds the billed limits that an edit removes, or leaves without keep or credits.
func endedBilling(policyName string, old, next []api.Limit) (list []Hazard) {
	for i, l := range successors(old, next) {
		name := old[i].Name
		switch {
		case l == nil && policy.IsBilled(old[i]):
			list = append(list, hazard("policy %s would lose its billed limit %q, so later tokens would be missing "+
				"from bills; to stop only the denials, give it a very high rate", policyName, name))
		case l == nil:
		case old[i].Keep > 0 && l.Keep == 0:
			list = append(list, hazard("limit %q of policy %s would lose keep, so later tokens would be missing "+
				"from bills; write keep: %d in it", name, policyName, old[i].Keep))
		case old[i].Credits && !l.Credits:
			list = append(list, hazard("limit %q of policy %s would lose credits, so keys couldn't spend their "+
				"balances on it; write credits: true in it", name, policyName))
		}
	}
	return list
}

func hasLongCounts(limits []api.Limit) bool {
	return slices.ContainsFunc(limits, func(l api.Limit) bool { return matters(l, longPeriod) })
}
