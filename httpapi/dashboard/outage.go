package dashboard

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/health"
)

// fallback is what happens to a policy's takes while their shard is unavailable.
type fallback struct{ Name, Effect string }

var (
	failOpen     = &fallback{"failing open", "Takes are allowed without a limit."}
	limitLocally = &fallback{"limiting locally", "Each process counts on its own."}
	failClosed   = &fallback{"failing closed", "Takes fail."}

	// With on_unavailable_for, each process has its own timer, which starts at its first failed take.
	failOpenAtFirst     = &fallback{"failing open", "Takes are unlimited until then, and fail afterward."}
	limitLocallyAtFirst = &fallback{"limiting locally", "Each process counts until then, and takes fail afterward."}
	failClosedByNow     = &fallback{"failing closed", "Takes fail, unless a process noticed the outage later."}
)

// clusterStatus is the cluster as this node sees it.
type clusterStatus struct {
	api.Cluster
	Stopped []uint32 // the shards that can't decide takes

	lasted time.Duration // the outage has lasted at least this long; see [clusterStatus.measureOutage]
}

// loadStatus sets req.Status.
func (req *pageRequest) loadStatus() error {
	err := req.get("/v1/cluster", &req.Status.Cluster)
	req.Status.Stopped = health.StoppedShards(&req.Status.Cluster)
	return err
}

// measureOutage notes for how long a shard has been without a leader, as far as the traffic shows it.
func (s *clusterStatus) measureOutage(t traffic) {
	for _, span := range t.Gaps.Leaderless {
		if !span.End.Before(t.End) {
			s.lasted = span.End.Sub(span.Start) - time.Second // both ends are rounded outward
		}
	}
}

// ShardCount returns the number of shards, without the catalog.
func (s clusterStatus) ShardCount() int { return len(s.Shards) - 1 }

// setOf returns the limits and rules that the limiter uses for a key of p without an override.
func (s clusterStatus) setOf(p api.Policy) *policy.Set {
	p.Enforcement = s.EnforcementOf(p)
	return policy.Resolve(&p)
}

// RuleOf returns what p does in any outage, for a plain take without an override.
func (s clusterStatus) RuleOf(p api.Policy) *fallback {
	switch set := s.setOf(p); {
	case set.Enforcement != wire.EnforceFully:
		return failOpen
	case set.Mode == wire.ModeSoft || set.FallsBackTo(wire.FailLocal):
		return limitLocally
	case set.FallsBackTo(wire.FailClosed):
		return failClosed
	}
	return failOpen
}

// OverLimit says what happens to a take that exceeds a limit of p.
func (s clusterStatus) OverLimit(p api.Policy) string {
	denies := func(l wire.Limit) bool { return !l.Shadow && !l.Overage }
	switch {
	case s.EnforcementOf(p) != api.EnforcementEnforce:
		return "Takes are still allowed, because enforcement is " + s.EnforcementOf(p) + "."
	case !s.Enforces(p) || !slices.ContainsFunc(s.setOf(p).Limits, denies):
		return "Takes are still allowed, because the policy only has limits in shadow mode or with overage."
	case policy.HasOverage(&p):
		return "Takes are denied, except by limits in shadow mode or with overage."
	case policy.HasShadowLimit(&p):
		return "Takes are denied, except by limits in shadow mode."
	}
	return "Takes are denied."
}

// EnforcementOf returns the enforcement that is in effect for p.
func (s clusterStatus) EnforcementOf(p api.Policy) string {
	return policy.MoreLenient(p.Enforcement, s.Enforcement)
}

// Enforces reports whether the limits of p are enforced. They aren't if each of them is in shadow mode.
func (s clusterStatus) Enforces(p api.Policy) bool {
	return s.setOf(p).Enforcement == wire.EnforceFully
}

// TagOf is like [clusterStatus.EnforcementOf], but returns "shadow" if all limits of p are in shadow mode.
func (s clusterStatus) TagOf(p api.Policy) string {
	if s.Enforces(p) || p.Anonymous != nil && s.Enforces(*policy.AnonymousPart(&p)) {
		return api.EnforcementEnforce
	}
	return policy.MoreLenient(s.EnforcementOf(p), api.EnforcementShadow)
}

// isTimed reports whether on_unavailable_for ends the rule of p. It doesn't apply to soft buckets.
func (s clusterStatus) isTimed(p api.Policy) bool {
	set := s.setOf(p)
	return set.UnavailableForMS > 0 && set.Mode != wire.ModeSoft && set.Enforcement == wire.EnforceFully
}

func (s clusterStatus) hasOutlasted(p api.Policy) bool {
	return s.lasted > time.Duration(p.OnUnavailableFor)
}

// Caveat says when the fallback of p begins or ends, or returns "". The status can't tell when leases run out.
func (s clusterStatus) Caveat(p api.Policy) (text string) {
	if p.Mode == api.ModeLeased || p.Mode == api.ModeAuto {
		text = " (once leases run out)"
	}
	switch {
	case !s.isTimed(p):
		return text
	case s.hasOutlasted(p):
		return text + " (the outage has outlasted " + p.OnUnavailableFor.String() + ")"
	}
	return text + " (for the first " + p.OnUnavailableFor.String() + ", then closed)"
}

// InAnyOutage says what p does in any outage.
func (s clusterStatus) InAnyOutage(p api.Policy) string {
	if s.isTimed(p) {
		return s.RuleOf(p).Effect + " After " + p.OnUnavailableFor.String() + ", takes fail."
	}
	return s.RuleOf(p).Effect
}

// FallbackOf returns what p does right now, or nil if the outage doesn't affect it.
func (s clusterStatus) FallbackOf(p api.Policy) *fallback {
	if len(s.Stopped) == 0 || s.EnforcementOf(p) == api.EnforcementOff {
		return nil
	}
	hasOneShard := len(p.Pool) > 0 && p.Anonymous == nil // a pool keeps all keys in the slot of the policy's name
	if hasOneShard && !s.hasStopped(api.Slot(p.Name)) {
		return nil
	}
	switch rule := s.RuleOf(p); {
	case !s.isTimed(p):
		return rule
	case s.hasOutlasted(p):
		return failClosedByNow
	case rule == failOpen:
		return failOpenAtFirst
	}
	return limitLocallyAtFirst
}

func (s clusterStatus) hasStopped(slot uint16) bool {
	return slices.ContainsFunc(s.SlotMap.Ranges, func(r api.SlotRange) bool {
		return r.From <= slot && slot <= r.To && slices.Contains(s.Stopped, r.Shard)
	})
}

// fallbackGroup lists the policies that have the same fallback.
type fallbackGroup struct {
	*fallback
	Policies []api.Policy // up to maxRows
	More     int          // how many are left out
}

// group sorts the affected policies by their fallback, starting with those that have no limit.
func (s clusterStatus) group(policies ...api.Policy) (groups []fallbackGroup) {
	order := []*fallback{failOpen, failOpenAtFirst, limitLocally, limitLocallyAtFirst, failClosedByNow, failClosed}
	byFallback := map[*fallback][]api.Policy{}
	for _, p := range policies {
		f := s.FallbackOf(p)
		byFallback[f] = append(byFallback[f], p)
	}
	for _, f := range order {
		members := byFallback[f]
		if shown := min(len(members), maxRows); shown > 0 {
			groups = append(groups, fallbackGroup{f, members[:shown], len(members) - shown})
		}
	}
	return groups
}
