package randomlog

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// All policies use the same few names, so that limits come back after an edit, and costs apply to several budgets.
var (
	limitNames = []string{"a", "b", "c", "d"}
	poolNames  = []string{"pool", "total"}
)

func (g *generator) randomLimits(names []string) (limits []api.Limit) {
	count := 1
	if g.uses(severalLimits) {
		count = min(len(names), pick(g, 2, 2, 3))
	}
	for _, name := range names[:count] {
		limits = append(limits, g.randomLimit(name))
	}
	return limits
}

func (g *generator) randomLimit(name string) api.Limit {
	l := api.Limit{Name: name, Algorithm: api.AlgorithmTokenBucket, Per: g.period()}
	switch {
	case g.uses(concurrency):
		l.Algorithm, l.Per = api.AlgorithmConcurrency, 0
	case g.uses(fixedWindows):
		l.Algorithm = api.AlgorithmFixedWindow
		g.chooseWindow(&l)
		g.chooseKeep(&l)
	case g.uses(slidingWindows):
		l.Algorithm = api.AlgorithmSlidingWindow
	case g.has(8) && g.oneIn(2):
		l.Algorithm = api.AlgorithmFirstUseWindow
	}
	g.chooseAmounts(&l)
	g.chooseOptions(&l)
	return l
}

func (g *generator) period() api.Duration {
	return api.Duration(g.unit * pick[int64](g, 1, 2, 2, 3, 7, 10, 10, 60))
}

func (g *generator) chooseWindow(l *api.Limit) {
	l.Per, l.StartsOn = g.period(), 0
	if !wire.TraitsOf(*l).Calendar || !g.uses(months) {
		return
	}
	l.Per = api.Month
	if g.uses(billingDays) {
		l.StartsOn = g.billingDay()
	}
}

func (g *generator) billingDay() int64 { return pick[int64](g, 1, 2, 3, 15, 31) }

func (g *generator) chooseKeep(l *api.Limit) {
	l.Keep, l.Overage = 0, false
	if g.uses(keep) {
		l.Keep, l.Overage = pick[int64](g, 1, 1, 2, 3, api.MaxKeep), g.uses(overage)
	}
}

func (g *generator) chooseAmounts(l *api.Limit) {
	traits := wire.TraitsOf(*l)
	if traits.Permits {
		l.Max = g.between(1, 5)
		return
	}
	l.Rate = g.amount(pick[int64](g, 6, 12, 12, 30, 100))
	if traits.Refills {
		l.Burst = pick(g, l.Rate, 3+g.between(1, 20), g.amount(20))
	}
	if l.Credits && g.oneIn(4) {
		l.Rate = 0
	}
}

func (g *generator) chooseOptions(l *api.Limit) {
	l.Unit, l.WarnAt, l.Headroom, l.Enforcement = pick(g, "", "", "", "tokens"), "", "", ""
	if g.uses(warnings) {
		l.WarnAt = pick(g, "25%", "50%", "80%", "100%")
		if g.uses(moreWarnings) {
			l.WarnAt = pick(g, "50%,100%", "10%,20%,50%,80%,100%")
		}
	}
	if g.uses(headroom) {
		l.Headroom = pick(g, "10%", "25%", "50%", "90%")
	}
	canBeShadow := !wire.TraitsOf(*l).Permits && !l.Credits
	if canBeShadow && g.uses(shadowLimits) {
		l.Enforcement = api.EnforcementShadow
	}
}

// withCredits gives one of the limits credits, and makes it a fixed window if necessary.
func (g *generator) withCredits(limits []api.Limit) []api.Limit {
	limits = slices.Clone(limits)
	for i := range limits {
		limits[i].Credits = false
	}
	l := &limits[g.IntN(len(limits))]
	l.Credits, l.Enforcement = true, ""
	if !wire.TraitsOf(*l).Calendar {
		l.Algorithm, l.Burst, l.Max = api.AlgorithmFixedWindow, 0, 0
		g.chooseWindow(l)
		g.chooseKeep(l)
		g.chooseAmounts(l)
	}
	return limits
}

// edited returns a copy of some limits with one change. A new limit gets one of the names.
func (g *generator) edited(limits []api.Limit, names []string) []api.Limit {
	limits = slices.Clone(limits)
	i := g.IntN(len(limits))
	l := &limits[i]
	name := pick(g, names...)
	isFree := !slices.ContainsFunc(limits, func(l api.Limit) bool { return l.Name == name })
	switch change := g.IntN(12); {
	case change == 0 && isFree:
		l.Name = name
	case change <= 2 && isFree:
		return slices.Insert(limits, g.IntN(len(limits)+1), g.randomLimit(name))
	case change <= 4 && len(limits) > 1:
		return slices.Delete(limits, i, i+1)
	case change == 5:
		*l = g.randomLimit(l.Name)
	case change == 6:
		g.chooseOptions(l)
	case change == 7 && l.Per != 0:
		g.chooseWindow(l)
	case change == 8 && wire.TraitsOf(*l).Calendar:
		g.chooseKeep(l)
	case change == 9:
		slices.Reverse(limits)
	default:
		g.chooseAmounts(l)
	}
	return limits
}

// odd returns a copy of s with a change that the checks of a policy would reject.
func (g *generator) odd(s *policy.Set) *policy.Set {
	set := s.Clone()
	pick(g, oddities...)(g, set, &set.Limits[g.IntN(len(set.Limits))])
	return policy.NewSet(*set)
}

// oddities change a set, or one of its limits. Some make it invalid.
var oddities = []func(g *generator, s *wire.LimitSet, l *wire.Limit){
	func(_ *generator, _ *wire.LimitSet, l *wire.Limit) { l.Burst = api.MaxCost + 1 },
	func(_ *generator, _ *wire.LimitSet, l *wire.Limit) { l.Rate, l.Burst = 0, 0 },
	func(_ *generator, _ *wire.LimitSet, l *wire.Limit) { l.Algorithm = 9 },
	func(g *generator, _ *wire.LimitSet, l *wire.Limit) { l.PerNS = pick(g, 0, 1, millisecond, 366*day) },
	func(_ *generator, _ *wire.LimitSet, l *wire.Limit) { l.Shadow = !l.Algorithm.Traits().Permits },
	func(g *generator, _ *wire.LimitSet, l *wire.Limit) {
		l.Credits = g.has(credits.format) && !l.Algorithm.Traits().Permits // a permit is no token
	},
	func(_ *generator, _ *wire.LimitSet, l *wire.Limit) { l.Keep = 2 },
	func(_ *generator, _ *wire.LimitSet, l *wire.Limit) { l.Headroom = 100 },
	func(_ *generator, s *wire.LimitSet, l *wire.Limit) { l.Name = s.Limits[0].Name },
	func(g *generator, s *wire.LimitSet, _ *wire.Limit) { s.Action = pick(g, wire.Allow, wire.Deny) },
	func(g *generator, s *wire.LimitSet, _ *wire.Limit) { s.Revision = g.Uint64N(s.Revision + 3) },
	func(g *generator, s *wire.LimitSet, _ *wire.Limit) {
		s.Mode, s.LeaseTTLMS = wire.ModeLeased, g.lifetimeMS()
	},
	func(g *generator, s *wire.LimitSet, l *wire.Limit) {
		meter := wire.Meter{Name: "meter", PerNS: pick(g, 0, 1, g.unit), Keep: 2, Limit: 10}
		meter.Follows = pick(g, "", l.Name)
		s.Meters = append(s.OwnMeters(), meter)
	},
	func(g *generator, s *wire.LimitSet, l *wire.Limit) {
		more := *l
		for count := pick(g, 20, 21); len(s.Limits) < count; {
			more.Name, more.Credits = fmt.Sprint("more", len(s.Limits)), false
			s.Limits = slices.Insert(s.Limits, 0, more)
		}
	},
}
