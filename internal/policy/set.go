package policy

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// Set is the limit set of one policy at one revision, plus the values that a node derives from it. Many takes
// share it, so it must not be modified.
type Set struct {
	wire.LimitSet

	// Encoded is LimitSet as it appears in log entries. Equal sets have equal encodings.
	Encoded []byte
	// MinBurst is the smallest burst of all limits. A higher cost can never be allowed.
	MinBurst int64
	// Headroom is how much lower than MinBurst the highest cost is for a request without priority.
	Headroom int64
	// Overrides is nil if the policy has no overrides. It is not encoded.
	Overrides Overrides

	// With mode auto, promoted keys use the set Promoted, whose mode is leased. HotKeys are the ones
	// listed in the policy. Otherwise, both are nil.
	Promoted *Set
	HotKeys  map[string]bool

	// RememberDenials is the policy's field. Only its own set is sure to have it. It is not encoded.
	RememberDenials time.Duration
}

// The range of [api.Policy.RememberDenials].
const (
	MinRemember = api.Duration(10 * time.Millisecond)
	MaxRemember = api.Duration(10 * time.Second)
)

// Overrides holds the overrides of one policy.
type Overrides interface {
	// LimitsFor returns the set of the override that matches key, or nil.
	LimitsFor(key string) *Set
}

// ForKey returns the key's override if it has one, and otherwise s, which may be nil.
func (s *Set) ForKey(key string) *Set {
	if s != nil && s.Overrides != nil {
		if o := s.Overrides.LimitsFor(key); o != nil {
			return o
		}
	}
	return s
}

// NewSet adds the derived values to set.
func NewSet(set wire.LimitSet) *Set {
	s := &Set{LimitSet: set, Encoded: wire.AppendLimitSet(nil, &set)}
	if len(set.Limits) > 0 {
		s.MinBurst = api.MaxCost
	}
	if i := set.SmallestBurstIndex(); i >= 0 && set.Action != wire.Deny {
		s.MinBurst = min(s.MinBurst, set.Limits[i].Burst)
		for _, l := range set.Limits {
			if l.Headroom != 0 && l.CapsCost() {
				s.Headroom = max(s.Headroom, s.MinBurst-(l.Burst-l.Share(l.Headroom)))
			}
		}
	}
	return s
}

// Unknown returns the set for a policy that does not exist. It has no limits, and operations
// with it fail with [api.UnknownPolicy]. They still go through the log: a retry must get its
// first answer if the policy existed back then.
func Unknown(name string) *Set { return NewSet(wire.LimitSet{Policy: name}) }

// Resolve returns the set of a normalized policy.
func Resolve(p *api.Policy) *Set { return resolve(p, inheritance{}) }

// inheritance is what the set of an override has beyond its limits.
type inheritance struct {
	meters      []wire.Meter // of its policy
	hasPlansDay bool         // see [wire.LimitSet.HasPlansDay]
	isNamed     bool         // see [wire.LimitSet.IsNamed]
}

// resolve is like Resolve for the limits of an override.
func resolve(p *api.Policy, inherited inheritance) *Set {
	set := limitSetOf(p)
	if meters := overrideMeters(inherited.meters, &set); !slices.Equal(meters, set.OwnMeters()) {
		set.Meters, set.Zone = meters, p.ZoneRules
	}
	set.HasPlansDay = inherited.hasPlansDay
	set.IsNamed = inherited.isNamed
	s := NewSet(set)
	s.RememberDenials = time.Duration(p.RememberDenials)
	if p.Mode == api.ModeAuto {
		q := *p
		q.Mode = api.ModeLeased
		if promoted := resolve(&q, inherited); promoted.Mode == wire.ModeLeased { // see resolveModes
			s.Promoted, s.HotKeys = promoted, make(map[string]bool, len(p.HotKeys))
			for _, k := range p.HotKeys {
				s.HotKeys[k] = true
			}
		}
	}
	return s
}

// ResolveOverride returns the set for the keys of an override of p, in a cluster that uses a format. Even if o has no plan, it may
// have a billing day. If it has a kind, its limits are the result of [Apply], and may be closed like a plan's.
func ResolveOverride(p api.Policy, o *api.Override, format uint8) *Set {
	// Under an action, a key keeps its limits, because a level forgets a part of its debt if its limit shrinks.
	base := o
	for base.Action != "" && base.Then != nil && formats.PlansBeneathActions.In(format) {
		base = base.Then
	}
	var day int64 // for months that don't have their own
	if base.Plan == "" && formats.BillingDays.In(format) {
		day = base.StartsOn
	}
	if base.Then != nil {
		day = cmp.Or(day, base.Then.StartsOn)
	}
	p.Limits = StartingOn(day, p.Limits)
	limits := overrideLimits(&p, LimitsOf(&p, base), format)
	for i, l := range limits {
		if isMonthly(l) && l.StartsOn == 0 {
			limits[i].StartsOn = day
		}
	}

	var inherited inheritance
	hasLimits := base.Plan != "" || base.Kind != "" || base.Action == "" && !slices.ContainsFunc(limits, allowsNothing)
	if hasLimits {
		if formats.ExtendedSets.In(format) {
			inherited.meters = new(limitSetOf(&p)).OwnMeters()
		}
		isPermanentPlan := base.Plan != "" && base.TTL == 0
		inherited.hasPlansDay = isPermanentPlan && base.StartsOn != 0 && formats.BillingDays.In(format)
		_, isPattern := api.CutPattern(base.Key)
		inherited.isNamed = base.Key != "" && !isPattern && formats.NamedKeys.In(format)
		p.Limits = limits
	}
	if hasLimits && o.Action == "" {
		return resolve(&p, inherited)
	}
	if p.Enforcement == api.EnforcementOff {
		return resolve(&p, inherited)
	}
	p.Mode, p.OnUnavailable = api.ModeStrict, api.FailClosed // memory knows nothing of actions
	set := resolve(&p, inherited).LimitSet
	coversPolicy := base.Action != "" && base.TTL != 0
	set.KeepsLimits = (hasLimits || coversPolicy) && formats.Layers.In(format)
	if o.Action == api.ActionAllow {
		set.Action, set.Enforcement = wire.Allow, wire.EnforceOff
		return NewSet(set)
	}
	set.Action, set.Enforcement = wire.Deny, wire.Enforcement(Enforcements.number(p.Enforcement))
	return NewSet(set)
}

func limitSetOf(p *api.Policy) wire.LimitSet {
	set := wire.LimitSet{
		Policy: p.Name, Revision: p.Revision, MaxKeys: p.MaxKeys, PoolLimits: len(p.Pool),
		Enforcement: wire.Enforcement(Enforcements.number(p.Enforcement)),
	}
	for _, l := range slices.Concat(p.Limits, p.Pool) {
		n := wire.Limit{
			Name: l.Name, Algorithm: wire.AlgorithmNamed(l.Algorithm),
			Rate: l.Rate, PerNS: int64(l.Per), Burst: l.Burst, Unit: l.Unit, Headroom: ParsePercent(l.Headroom),
			Shadow: l.Enforcement == api.EnforcementShadow, Credits: l.Credits, Overage: l.Overage,
		}
		if shares := parseWarnAt(l.WarnAt); len(shares) > 0 {
			n.WarnAt = shares[0]
			copy(n.MoreWarnAt[:], shares[1:])
		}
		switch t := n.Algorithm.Traits(); {
		case allowsNothing(l) && !t.Calendar: // clients of any version know an empty window, and the key's level is parked meanwhile
			n.Algorithm = wire.FixedWindow
		case t.Calendar:
			n.Burst, n.Keep, n.StartsOn, set.Zone = l.Rate, l.Keep, uint8(l.StartsOn), p.ZoneRules
			if l.Per == api.Month {
				n.PerNS = 0
			}
		case t.Window:
			n.Burst = l.Rate
		case t.Permits:
			n.Burst = l.Max
		}
		set.Limits = append(set.Limits, n)
	}
	for _, d := range p.BlockFor {
		set.BlockForMS = append(set.BlockForMS, time.Duration(d).Milliseconds())
	}
	resolveModes(p, &set)
	if len(set.Limits) > 0 && !slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return !l.Shadow }) {
		set.Enforcement = max(set.Enforcement, wire.EnforceShadow)
		for i := range set.Limits {
			set.Limits[i].Shadow = false
		}
	}
	return set
}

// resolveModes fills in the fields of mode and on_unavailable. They stay zero with a
// concurrency limit, which an override can add to any policy: then only the cluster decides. Memory
// knows nothing of shadow limits, credits, overage, headroom and closed limits either, but may fail open.
func resolveModes(p *api.Policy, set *wire.LimitSet) {
	if slices.ContainsFunc(set.Limits, func(l wire.Limit) bool { return l.Algorithm.Traits().Permits }) {
		return
	}
	needsStore := slices.ContainsFunc(set.Limits, func(l wire.Limit) bool {
		return l.Shadow || l.Credits || l.Overage || l.Headroom != 0 || l.IsClosed()
	})
	millis := func(d api.Duration) int64 { return time.Duration(d).Milliseconds() }
	switch {
	case needsStore && p.OnUnavailable == api.FailLocal:
		return
	case needsStore:
	case p.Mode == api.ModeLeased:
		set.Mode, set.LeaseTTLMS = wire.ModeLeased, millis(p.LeaseTTL)
	case p.Mode == api.ModeSoft:
		set.Mode, set.SyncIntervalMS = wire.ModeSoft, millis(p.SyncInterval)
	}
	set.OnUnavailable = wire.Fallback(FailureRules.number(p.OnUnavailable))
	if set.OnUnavailable != wire.FailClosed {
		set.UnavailableForMS = millis(p.OnUnavailableFor)
	}
}

// SoftBound returns how many tokens the given number of instances can take beyond a soft limit. The result is capped
// at [math.MaxInt64].
//
// For a token bucket, the bound holds in any interval. An instance learns of the others' spending within two syncs.
// Until then, all instances but one may overspend by the burst and the refill.
//
// For a window, the bound holds in each of the cluster's windows. Two of an instance's own windows can overlap it, so
// each instance may spend twice the rate.
func SoftBound(l *wire.Limit, syncInterval time.Duration, instances int) int64 {
	each, times := uint64(l.Burst), 2*instances-1
	if l.Algorithm.Traits().Refills {
		per := uint64(l.PerNS)
		tokens, _ := tokenmath.Inflow(uint64(l.Rate), per, 2*uint64(syncInterval), per-1) // rounded up
		each, times = each+min(tokens, math.MaxInt64-api.MaxCost), instances-1
	}
	high, low := bits.Mul64(each, uint64(max(0, times)))
	if high != 0 || low > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(low)
}
