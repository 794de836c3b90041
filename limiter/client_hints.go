package limiter

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// attachPolicyLimits appends a policy's own limits to a reply that has an override's limits. The Go client needs them
// to come last: in an outage, it uses the last limits that it saw for a policy as the default for new keys. It
// also marks the results from overrides, whose keys must not switch to those limits.
func (pl *plan) attachPolicyLimits(reply []byte) []byte {
	if len(pl.parts) == 0 || pl.parts[0].err != nil {
		return reply
	}
	var sets [][]byte
	isShadow := func(b plannedBudget) bool { return b.isOverridden() && b.set.Enforcement == wire.EnforceShadow }
	for _, s := range pl.overridden {
		if s.Mode == wire.ModeSoft || !s.FallsBackTo(wire.FailClosed) || slices.ContainsFunc(pl.budgets, isShadow) {
			sets = append(sets, encodeSet(&s.LimitSet))
		}
	}
	for _, s := range pl.sets {
		if pl.straddles != nil && s != nil { // the client may not know that a policy has a pool
			sets = append(sets, encodeSet(&s.LimitSet))
		}
	}
	if sets == nil {
		return reply
	}
	isOverridden := func(result int) bool { return result < len(pl.budgets) && pl.budgets[result].isOverridden() }
	return wire.WithOverrides(reply, isOverridden, sets)
}

// maxPolicyBytes limits the size of the policies in an error. That is enough for a few hundred policies.
const maxPolicyBytes = 16 << 10

// attachPolicies attaches a batch's policies to its error if the shard is unavailable or the batch was
// misrouted. Clients need them to apply outage fallbacks, and to route the keys of pools.
func (l *Limiter) attachPolicies(b *wire.Batch, forbidden forbidden, err error) error {
	if !breaker.IsOutage(err) || !l.catalog.CatalogUsable() {
		return err
	}
	p := api.AsProblem(err)
	misrouted := p.Code == api.NotLeader || p.Code == api.CrossShard
	var encoded []byte
	for i := range b.Policies {
		// The client uses these limits for all keys, so overrides and promoted keys don't matter here.
		ref := &b.Policies[i]
		s, ok := l.catalog.LimitSet(ref.Name)
		if !ok && misrouted && !wire.IsExternal(ref.Name) {
			// The client may still route by the pool of a deleted policy.
			s, ok = policy.Unknown(ref.Name), true
		}
		if !ok || ref.Inline != nil || forbidden.policies[ref.Name] != nil ||
			len(encoded)+len(s.Encoded) > maxPolicyBytes {
			continue
		}
		encoded = append(encoded, encodeSet(&s.LimitSet)...)
	}
	if encoded == nil {
		return err
	}
	withPolicies := *p // other callers may share p
	withPolicies.Policies = encoded
	return &withPolicies
}
