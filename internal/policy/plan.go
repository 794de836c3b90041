package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// PlanNames returns the names of p's plans, sorted.
func PlanNames(p *api.Policy) []string { return slices.Sorted(maps.Keys(p.Plans)) }

// PlanLimits returns all limits of p, with the numbers of one of its plans. They have overage only where the plan says so.
func PlanLimits(p *api.Policy, plan string) []api.Limit {
	limits := slices.Clone(p.Limits)
	for i := range limits {
		limits[i].Overage = false
	}
	for _, own := range p.Plans[plan] {
		i := indexOf(limits, own.Name)
		if i < 0 {
			continue
		}
		l := &limits[i]
		if l.Burst != 0 && l.Burst == l.Rate { // the default burst follows the rate
			l.Burst = cmp.Or(own.Rate, l.Rate)
		}
		l.Overage = own.Overage
		if own.Rate != 0 || l.Credits || l.Overage { // a window has no other number, so this 0 is meant
			l.Rate = own.Rate
		}
		if own == (api.Limit{Name: own.Name}) { // and so is one that is all that differs
			l.Rate, l.Burst = 0, 0
		}
		l.Burst, l.Max = cmp.Or(own.Burst, l.Burst), cmp.Or(own.Max, l.Max)
	}
	return limits
}

// IsPlanOrBan reports whether o assigns a plan or is a ban.
func IsPlanOrBan(o *api.Override) bool { return o.Plan != "" || o.Action == api.ActionBan }

// KindOf returns the kind of a stored layer, or of the layer that a write sets.
func KindOf(o *api.Override) string {
	switch {
	case o.Kind != "":
		return o.Kind
	case o.Action != "":
		return api.KindAction
	case o.Plan != "" && o.IsTemporary() && o.Then == nil:
		return api.KindTrial
	case o.Plan != "":
		return api.KindPlan
	case o.IsTemporary():
		return api.KindBoost
	}
	return api.KindContract
}

// HasClosedLimit reports whether a plan of p has a limit that allows nothing.
func HasClosedLimit(p *api.Policy) bool {
	return slices.ContainsFunc(PlanNames(p), func(plan string) bool { return slices.ContainsFunc(PlanLimits(p, plan), allowsNothing) })
}

// LimitsOf returns the limits that an override of p gives its keys, or nil if it has an action. If o has both a plan and limits,
// those are the plan's.
func LimitsOf(p *api.Policy, o *api.Override) []api.Limit {
	if o.Plan == "" || o.Limits != nil {
		return o.Limits
	}
	return StartingOn(o.StartsOn, PlanLimits(p, o.Plan))
}

// BillingDay returns the day on which an override starts the months of its keys, or 0 if it doesn't say.
func BillingDay(o *api.Override) int64 {
	for _, l := range o.Limits {
		if mayBeMonthly(l) && l.StartsOn != 0 {
			return l.StartsOn
		}
	}
	return o.StartsOn
}

// UntilOf returns the time of day at which an override in a command ends, or 0. There, its until has nanoseconds since 1970, because a
// state machine knows no time zones.
func UntilOf(o *api.Override) int64 {
	if o.Until == "" { // the error of ParseInt would be a large part of each write's allocations
		return 0
	}
	wall, _ := strconv.ParseInt(o.Until, 10, 64)
	return wall
}

// FormatUntil returns such a time as the API shows it.
func FormatUntil(wall int64) string {
	if wall == 0 {
		return ""
	}
	const hour = int64(time.Hour)
	return time.Date(1970, 1, 1, int(wall/hour), 0, int(wall%hour/1e9), int(wall%1e9), time.UTC).Format(time.RFC3339Nano)
}

// StartingOn returns limits whose months start on a day. Day 0 changes nothing.
func StartingOn(day int64, limits []api.Limit) []api.Limit {
	limits = slices.Clone(limits)
	for i, l := range limits {
		if day != 0 && isMonthly(l) {
			limits[i].StartsOn = day
		}
	}
	return limits
}

func isMonthly(l api.Limit) bool { return l.Per == api.Month }

// mayBeMonthly is like isMonthly, but l may be a change that inherits its period.
func mayBeMonthly(l api.Limit) bool { return isMonthly(l) || l.Per == 0 }

// CheckOverrideFits returns a problem if an override relies on something that p lacks, in a cluster that uses a format.
func CheckOverrideFits(p *api.Policy, o *api.Override, format uint8) *api.Problem {
	if o.Then != nil {
		if problem := CheckOverrideFits(p, o.Then, format); problem != nil {
			return problem
		}
	}
	if formats.Terms.In(format) && o.Limits != nil { // judge the changes with what they inherit
		o = &api.Override{Limits: slices.Clone(o.Limits)}
		for i, change := range o.Limits {
			o.Limits[i].Algorithm = cmp.Or(change.Algorithm, cmp.Or(LimitNamed(p, change.Name), &change).Algorithm)
			o.Limits[i].Keep = cmp.Or(change.Keep, cmp.Or(LimitNamed(p, change.Name), &change).Keep)
		}
	} else if o.Limits != nil && !IsList(o.Limits) {
		return api.NewProblem(api.InvalidPolicy, "the limits of %.140q are incomplete", o.ID())
	}
	_, hasPlan := p.Plans[o.Plan]
	switch credits := slices.IndexFunc(o.Limits, hasCredits); {
	case o.Plan != "" && len(p.Plans) == 0:
		return api.NewProblem(api.InvalidPolicy, "policy %s has no plan %q; add it to the field plans first", p.Name, o.Plan)
	case o.Plan != "" && !hasPlan:
		return api.NewProblem(api.InvalidPolicy, "policy %s has no plan %q; use %s", p.Name, o.Plan, describe.Or(PlanNames(p)))
	case o.StartsOn != 0 && !slices.ContainsFunc(p.Limits, isMonthly):
		return api.NewProblem(api.InvalidPolicy, "policy %s has no limit with per: month; remove starts_on", p.Name)
	case credits >= 0 && credits != CreditHeir(p, o.Limits):
		return api.NewProblem(api.InvalidPolicy, "an override can only inherit credits, and policy %s has no limit %q "+
			"with credits; add them to the policy first", p.Name, o.Limits[credits].Name)
	}
	return checkOverageFits(p, o.Limits)
}

// checkOverageFits is the part of [CheckOverrideFits] about overage.
func checkOverageFits(p *api.Policy, limits []api.Limit) *api.Problem {
	if !slices.ContainsFunc(limits, hasOverage) {
		return nil
	}
	if p.Mode != api.ModeStrict || p.OnUnavailable == api.FailLocal {
		return api.NewProblem(api.InvalidPolicy, "only the store can count overage, so policy %s needs mode strict, "+
			"and on_unavailable closed or open; change the policy first", p.Name)
	}
	for i, parent := range parentsOf(p, limits) {
		if l := limits[i]; l.Overage && l.Keep == 0 && parent.Keep == 0 {
			return api.NewProblem(api.InvalidPolicy, "overage is billed from the record of usage, but limit %q has no keep, "+
				"and inherits none from policy %s; add keep", l.Name, p.Name)
		}
	}
	return nil
}

// supportedPlans is the part of [CheckSupported] about plans.
func supportedPlans(p *api.Policy) error {
	for _, name := range PlanNames(p) {
		for _, l := range PlanLimits(p, name) {
			if allowsNothing(l) && !wire.TraitsOf(l).Permits {
				continue
			}
			if err := supportedLimit(l); err != nil {
				return fmt.Errorf("plan %q: %w", name, err)
			}
		}
	}
	return nil
}

// InheritedLimitsOf is like [LimitsOf], with all that the limits inherit from p.
func InheritedLimitsOf(p *api.Policy, o *api.Override) []api.Limit {
	return overrideLimits(p, LimitsOf(p, o), 4)
}
