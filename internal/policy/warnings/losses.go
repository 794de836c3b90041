package warnings

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/safetext"
	"github.com/rlstore/rlstore/internal/wire"
)

// DroppedByEdit names the billed limits that an edit of a policy's own limits and its plans takes from their keys.
func DroppedByEdit(old, next *api.Policy) []Warning {
	var lost []string
	note := func(subject string, before, after []api.Limit) {
		if names := droppedLimits(before, after); names != nil {
			lost = append(lost, fmt.Sprintf("%s (%s)", subject, strings.Join(names, ", ")))
		}
	}
	note("policy "+old.Name, old.Limits, next.Limits)
	for _, plan := range policy.PlanNames(old) {
		if _, stays := next.Plans[plan]; stays {
			note("plan "+plan+" of "+old.Name, policy.PlanLimits(old, plan), policy.PlanLimits(next, plan))
		}
	}
	if lost == nil {
		return nil
	}
	return []Warning{warn("this drops a billed limit, or its overage, from %s", safetext.Line(describe.Some(lost)))}
}

// droppedLimits returns the names of the billed limits in before that after lacks, or whose overage it lacks.
func droppedLimits(before, after []api.Limit) (names []string) {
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
