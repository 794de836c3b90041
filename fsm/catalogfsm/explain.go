package catalogfsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Explain fills in what the catalog says about a key, except for its layers. now is its cluster time.
func (p *Policy) Explain(key string, now uint64, out *api.Explanation) {
	for ban := range p.bans.matching(key) {
		out.Bans = append(out.Bans, ban.toAPI(now))
		out.Ban = &out.Bans[0]
	}
	r := p.read(key)
	isFirst := true
	for stack := range p.overrides.matching(key) {
		if isFirst {
			out.Override = new(stack.toAPI(now))
		} else {
			out.Wider = append(out.Wider, stack.toAPI(now))
		}
		isFirst = false
		base := stack.find(func(layer *override) bool { return layer.terms == r.base && layer.action() == "" })
		if base != nil && r.action != "" && out.LimitsFrom == nil {
			out.LimitsFrom = new(base.toAPI(now))
		}
	}
	if r.action == "" {
		out.Plan = r.base.documentIfAny().Plan
	}
	out.BillingDay = p.billingDay(api.OverrideID{Key: key})
}

// ExplainLayers fills in the layers of a key and the limits that result, in the policy or in its anonymous part.
func (p *Policy) ExplainLayers(key string, anonymous bool, now uint64, out *api.Explanation) {
	if anonymous {
		p = cmp.Or(p.anonymous, p)
	}
	inherited := func(limits []api.Limit) []api.Limit {
		return policy.InheritedLimitsOf(&p.Doc, &api.Override{Limits: limits})
	}
	r := p.read(key)
	var effects [][]api.Limit // of the base, and then of each change
	limits := p.limitsOf(r.basis, func(_ terms, before, after []api.Limit) {
		before = inherited(before)
		isUnchanged := func(l api.Limit) bool { return slices.Contains(before, l) }
		effects = append(effects, slices.DeleteFunc(inherited(after), isUnchanged))
	})
	out.Terms = inherited(limits)

	tagDeny := p.tagDeny(key, func(*override) bool { return false })
	var seen reading // of the narrower targets
	for stack := range p.overrides.matching(key) {
		hasBase := seen.hasBase
		for layer := range stack.layers() {
			shown := api.Layer{Override: layer.toAPI(now), Hidden: seen.hasBase}
			shown.Override.Then = nil
			switch rank := layer.rank(); {
			case layer == tagDeny && r.action == api.ActionDeny:
				shown.Hidden = false
			case shown.Hidden:
			case rank == actionRank:
				shown.Hidden = seen.isDecided || layer != stack || r.action != layer.action()
			case rank == boostRank, rank == contractRank:
				shown.Limits, effects = effects[len(effects)-1], effects[:len(effects)-1]
			case hasBase:
				shown.Hidden = true
			default:
				shown.Limits, hasBase = effects[0], true
			}
			out.Layers = append(out.Layers, shown)
		}
		if !seen.hasBase {
			p.addStack(&seen, key, stack)
		}
	}
}

// Stacks returns the layers of a target and of each wider one that matches all of its keys, the narrowest first.
func (p *Policy) Stacks(id api.OverrideID, now uint64) (stacks []*api.Override) {
	for stack := range p.overrides.covering(id) {
		stacks = append(stacks, new(stack.toAPI(now)))
	}
	return stacks
}

// billingDay returns the day on which the months of a target's keys start, or 0 for the policy's.
func (p *Policy) billingDay(id api.OverrideID) int64 {
	var r reading
	for stack := range p.overrides.covering(id) {
		if id.Network != "" && stack.kind() != keyNetwork && !formats.Terms.In(p.format) {
			break // see [overrideTable.billingDay]
		}
		if day := stack.billingDay(); day != 0 {
			return day
		}
		p.addStack(&r, "", stack)
		if r.hasBase {
			break
		}
	}
	return 0
}

// billingDay returns the day that a stack sets, or 0. A contract's day also applies during a trial.
func (o *override) billingDay() (day int64) {
	for layer := range o.layers() {
		own := policy.BillingDay(new(layer.terms.document()))
		if rank := layer.rank(); own != 0 && (rank == boostRank || rank == contractRank) {
			return own
		}
		day = cmp.Or(day, own)
	}
	return day
}
