package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// A contract or a boost is a list of changes. Each is an [api.Limit] with a name, and only the fields that it sets.

// Numbers is a set of the three numbers of a limit.
type Numbers uint8

// The elements of [Numbers].
const (
	Rate Numbers = 1 << iota
	Burst
	Max
)

// in returns one number of a limit.
func (n Numbers) in(l *api.Limit) *int64 {
	switch n {
	case Rate:
		return &l.Rate
	case Burst:
		return &l.Burst
	}
	return &l.Max
}

// IsComplete reports whether a change has all that a limit needs, so that it can add one.
func IsComplete(change api.Limit) bool {
	hasRate := change.Rate != 0 || change.States("rate")
	return change.Algorithm != "" && (hasRate && change.Per != 0 || change.Max != 0)
}

// Overlay returns l with the fields that a change sets. l may be a change, too.
func Overlay(l, change api.Limit) api.Limit {
	statesRate := l.States("rate") && change.Rate == 0 || change.States("rate")
	statesOverage := l.States("overage") || change.States("overage")
	if change.Rate != 0 || change.States("rate") {
		if l.Burst == l.Rate && l.Burst != 0 || change.Rate == 0 { // the default burst follows the rate
			l.Burst = change.Rate
		}
		l.Rate = change.Rate
	}
	if change.Overage || change.States("overage") {
		l.Overage = change.Overage
	}
	l.Name = change.Name
	l.Algorithm = cmp.Or(change.Algorithm, l.Algorithm)
	l.Per = cmp.Or(change.Per, l.Per)
	l.Burst = cmp.Or(change.Burst, l.Burst)
	l.Max = cmp.Or(change.Max, l.Max)
	l.Unit = cmp.Or(change.Unit, l.Unit)
	l.WarnAt = cmp.Or(change.WarnAt, l.WarnAt)
	l.Headroom = cmp.Or(change.Headroom, l.Headroom)
	l.Enforcement = cmp.Or(change.Enforcement, l.Enforcement)
	l.Keep = cmp.Or(change.Keep, l.Keep)
	l.StartsOn = cmp.Or(change.StartsOn, l.StartsOn)
	l.Credits = l.Credits || change.Credits
	l.Stated = StatedFields(l, statesRate, statesOverage || l.Overage)
	return withoutForeignFields(l)
}

// StatedFields returns the [api.Limit.Stated] of a change that sets these fields. It is empty unless the other fields
// would be ambiguous without it.
func StatedFields(change api.Limit, setsRate, setsOverage bool) string {
	isClosed := setsRate && change.Rate == 0
	needsOverage := setsOverage && (!change.Overage || change.Rate == 0 && !isClosed)
	switch {
	case isClosed && needsOverage:
		return "rate,overage"
	case isClosed:
		return "rate"
	case needsOverage:
		return "overage"
	}
	return ""
}

// withoutForeignFields clears the fields that l's algorithm doesn't have, if l names one.
func withoutForeignFields(l api.Limit) api.Limit {
	if l.Algorithm == "" {
		return l
	}
	traits := wire.TraitsOf(l)
	if traits.Permits {
		return api.Limit{Name: l.Name, Algorithm: l.Algorithm, Max: l.Max, Unit: l.Unit, Headroom: l.Headroom}
	}
	l.Max = 0
	if !traits.Refills {
		l.Burst = 0
	}
	if !traits.Calendar {
		l.Keep, l.Credits, l.Overage = 0, false, false
	}
	if !mayBeMonthly(l) {
		l.StartsOn = 0
	}
	return l
}

// Changed returns a limit after a change. ok is false if the result is no valid limit. That can follow from a forced
// edit of the policy, or from an anonymous limit that has the same name but another algorithm.
func Changed(l, change api.Limit) (_ api.Limit, ok bool) {
	l = Overlay(l, change)
	traits := wire.TraitsOf(l)
	l.Stated = ""
	if traits.Refills {
		l.Burst = usableBurst(l)
	}
	if l.Enforcement == api.EnforcementEnforce {
		l.Enforcement = ""
	}
	open := l
	if allowsNothing(l) && !traits.Permits {
		open.Rate, open.Burst = 1, 1
	}
	isTooFast := l.Per > 0 && l.Rate > int64(l.Per) // more than a token per nanosecond
	return l, l.Algorithm != "" && supportedLimit(open) == nil && !isTooFast
}

// usableBurst returns the burst of a token bucket after a change. No burst reopens a closed limit.
func usableBurst(l api.Limit) int64 {
	if l.Rate == 0 {
		return 0
	}
	return cmp.Or(l.Burst, l.Rate)
}

// A Bound says which of its numbers a changed limit keeps from the limit before the change.
type Bound func(change int, number Numbers, before, after int64) (keepsBefore bool)

// Apply returns limits after changes. A change that names no limit of the policy p adds one. bound may be nil, and
// doesn't apply to a change of the period or the algorithm, which makes the numbers incomparable.
func Apply(p *api.Policy, limits, changes []api.Limit, bound Bound) []api.Limit {
	limits = slices.Clone(limits)
	for n, change := range changes {
		i := indexOf(limits, change.Name)
		if i < 0 {
			added, ok := Changed(api.Limit{}, change)
			if ok && IsComplete(change) && LimitNamed(p, change.Name) == nil && len(limits) < MaxLimits {
				limits = append(limits, added)
			}
			continue
		}
		next, ok := Changed(limits[i], change)
		if !ok {
			continue
		}
		if bound != nil && next.Algorithm == limits[i].Algorithm && next.Per == limits[i].Per {
			for _, number := range [...]Numbers{Rate, Burst, Max} {
				if before, after := number.in(&limits[i]), number.in(&next); bound(n, number, *before, *after) {
					*after = *before
				}
			}
		}
		if wire.TraitsOf(next).Refills {
			next.Burst = usableBurst(next)
		}
		limits[i] = next
	}
	return limits
}

// Cuts returns the numbers that each change of a boost lowers. The rate 0 is always a cut, and an omitted burst goes
// with its rate, because a later plan may have the default burst.
func Cuts(p *api.Policy, limits, changes []api.Limit) []Numbers {
	cuts := make([]Numbers, len(changes))
	Apply(p, limits, changes, func(change int, number Numbers, before, after int64) bool {
		closes := number == Rate && changes[change].States("rate")
		followsRate := number == Burst && changes[change].Burst == 0 && cuts[change]&Rate != 0
		if after < before || closes || followsRate {
			cuts[change] |= number
		}
		return false
	})
	return cuts
}

// AsBoost returns the bound of a boost. What it has raised is a minimum, and what it has cut is a maximum, so a later
// plan is never capped by a raise.
func AsBoost(cuts []Numbers) Bound {
	return func(change int, number Numbers, before, after int64) bool {
		if cuts[change]&number != 0 {
			return before < after
		}
		return before > after
	}
}

// UnderTrial returns the bound of a contract during a trial. usual has the limits of the plan beneath the trial. What
// the contract raises above those yields to a higher trial.
func UnderTrial(usual, changes []api.Limit) Bound {
	return func(change int, number Numbers, before, after int64) bool {
		i := indexOf(usual, changes[change].Name)
		return i >= 0 && *number.in(&usual[i]) <= after && after < before
	}
}

// LimitNamed returns the limit with a name among the limits of p, or else among its anonymous ones, or nil.
func LimitNamed(p *api.Policy, name string) *api.Limit {
	if i := indexOf(p.Limits, name); i >= 0 {
		return &p.Limits[i]
	}
	if p.Anonymous != nil {
		if i := indexOf(p.Anonymous.Limits, name); i >= 0 {
			return &p.Anonymous.Limits[i]
		}
	}
	return nil
}

// supportedChanges is the part of [CheckOverrideSupported] about a contract or a boost. [Apply] ignores a change that
// doesn't fit its limit, so any combination of fields is safe.
func supportedChanges(changes []api.Limit) error {
	if len(changes) == 0 || len(changes) > MaxLimits {
		return errors.New("it has no limits, or too many")
	}
	for i, l := range changes {
		isInRange := func(n int64) bool { return 0 <= n && n <= api.MaxCost }
		if l.Name == "" || !isInRange(l.Rate) || !isInRange(l.Burst) || !isInRange(l.Max) {
			return fmt.Errorf("limits[%d] has no name, or a number that is out of range", i)
		}
		if err := Algorithms.check("algorithm", cmp.Or(l.Algorithm, Algorithms[0])); err != nil {
			return fmt.Errorf("limits[%d]: %w", i, err)
		}
	}
	return nil
}
