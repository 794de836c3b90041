package hazards

import (
	"regexp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// Counts of a shorter period than this are soon gone anyway, so an edit may refill them.
const longPeriod = api.Duration(time.Hour)

// An override may leave out a limit with a shorter period than this, unless it is billed.
const quotaPeriod = api.Duration(24 * time.Hour)

func lasts(l api.Limit, period api.Duration) bool { return l.Per == api.Month || l.Per >= period }

// matters reports whether a limit's counts are worth protecting: it is billed, or enforced over at least a period.
func matters(l api.Limit, period api.Duration) bool {
	return isBilled(l) || lasts(l, period) && l.Enforcement != api.EnforcementShadow
}

func isBilled(l api.Limit) bool { return l.Keep > 0 || l.Credits }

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

// isQuotaLost reports whether a billed or long limit no longer applies. Its successor may be nil.
func isQuotaLost(old api.Limit, successor *api.Limit) bool {
	switch {
	case successor == nil:
		return matters(old, quotaPeriod)
	case isBilled(old) && (successor.Algorithm != old.Algorithm || successor.Per != old.Per):
		return true
	}
	sharesOnlyName := lasts(old, quotaPeriod) && !lasts(*successor, longPeriod) // such as "default"
	return sharesOnlyName && matters(old, quotaPeriod)
}

// droppedQuotas finds the billed and long limits that the custom limits of o leave out.
func droppedQuotas(o *api.Override, old, next []api.Limit) []Hazard {
	var lost []api.Limit
	for i, l := range successors(old, next) {
		if isQuotaLost(old[i], l) {
			lost = append(lost, old[i])
		}
	}
	if lost == nil {
		return nil
	}
	alternative := "merge (--merge)"
	if o.FromFile { // a policy file can't merge
		alternative = "a plan"
	}
	return []Hazard{hazard("custom limits replace all limits, so %s would lose its quota (%s); list that limit too, "+
		"or use %s to change only some numbers", o.ID(), describe.Limits(lost), alternative)}
}

// movedMonths finds the monthly limits that would start on the 1st, because custom limits don't name their day.
func movedMonths(id api.OverrideID, old, next []api.Limit) (list []Hazard) {
	for i, l := range successors(old, next) {
		if day := old[i].StartsOn; l != nil && l.Per == api.Month && l.StartsOn == 0 && day > 1 {
			list = append(list, hazard("the months of %s would start on day 1 instead of day %d; "+
				"set starts_on to one of them in the limit %q", id, day, l.Name))
		}
	}
	return list
}

func hasLongCounts(limits []api.Limit) bool {
	return slices.ContainsFunc(limits, func(l api.Limit) bool { return matters(l, longPeriod) })
}
