package dashboard

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/observe/health"
)

// fallback is what happens to a policy's takes while their shard is unavailable.
type fallback struct{ Name, Effect string }

var (
	failOpen     = &fallback{"failing open", "Takes are allowed without a limit."}
	limitLocally = &fallback{"limiting locally", "Each process counts on its own."}
	failClosed   = &fallback{"failing closed", "Takes fail."}
)

// clusterStatus is the cluster as this node sees it.
type clusterStatus struct {
	api.Cluster
	Stopped []uint32 // the shards that can't decide takes
}

// loadStatus sets req.Status.
func (req *pageRequest) loadStatus() error {
	err := req.get("/v1/cluster", &req.Status.Cluster)
	req.Status.Stopped = health.StoppedShards(&req.Status.Cluster)
	return err
}

// ShardCount returns the number of shards, without the catalog.
func (s clusterStatus) ShardCount() int { return len(s.Shards) - 1 }

// RuleOf returns what p does in any outage. It mirrors localdecide.InOutage for a plain take without an override.
func (s clusterStatus) RuleOf(p api.Policy) *fallback {
	switch {
	case !s.enforces(p):
		return failOpen
	case p.Mode == api.ModeSoft || p.OnUnavailable == api.FailLocal:
		return limitLocally
	case p.OnUnavailable == api.FailClosed:
		return failClosed
	}
	return failOpen
}

func (s clusterStatus) enforces(p api.Policy) bool {
	return policy.MoreLenient(p.Enforcement, s.Enforcement) == api.EnforcementEnforce
}

// Caveat says when the rule of p begins or ends, or returns "". The status can't tell whether that has happened,
// because each process has its own leases and its own timer for on_unavailable_for.
func (s clusterStatus) Caveat(p api.Policy) (text string) {
	if p.Mode == api.ModeLeased || p.Mode == api.ModeAuto {
		text = " (once leases run out)"
	}
	hasSoftBuckets := p.Mode == api.ModeSoft && s.RuleOf(p) == limitLocally
	if p.OnUnavailableFor > 0 && !hasSoftBuckets && s.enforces(p) {
		text += " (for the first " + p.OnUnavailableFor.String() + ", then closed)"
	}
	return text
}

// FallbackOf returns what p does right now, or nil if the outage doesn't affect it.
func (s clusterStatus) FallbackOf(p api.Policy) *fallback {
	if len(s.Stopped) == 0 || policy.MoreLenient(p.Enforcement, s.Enforcement) == api.EnforcementOff {
		return nil
	}
	hasOneShard := len(p.Pool) > 0 && p.Anonymous == nil // a pool keeps all keys in the slot of the policy's name
	if hasOneShard && !s.hasStopped(api.Slot(p.Name)) {
		return nil
	}
	return s.RuleOf(p)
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
	for _, f := range []*fallback{failOpen, limitLocally, failClosed} {
		members := slices.DeleteFunc(slices.Clone(policies), func(p api.Policy) bool { return s.FallbackOf(p) != f })
		if shown := min(len(members), maxRows); shown > 0 {
			groups = append(groups, fallbackGroup{f, members[:shown], len(members) - shown})
		}
	}
	return groups
}
