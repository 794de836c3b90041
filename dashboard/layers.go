package dashboard

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// isShared reports whether o is for a prefix or a network, rather than for one key.
func isShared(o api.Override) bool { return o.Network != "" || strings.HasSuffix(o.Key, "*") }

// covers reports whether an override with this id would match key.
func covers(id api.OverrideID, key string) bool {
	if network, err := netip.ParsePrefix(id.Network); err == nil {
		addresses, ok := policy.NetworkOfKey(policy.CallerOf(key))
		return ok && network.Bits() <= addresses.Bits() && network.Contains(addresses.Addr())
	}
	if prefix, isPattern := api.CutPattern(id.Key); isPattern {
		return strings.HasPrefix(key, prefix)
	}
	return id.Key == key
}

// stack returns o and all that lies beneath it, each without its Then. o may be nil.
func stack(o *api.Override) (layers []api.Override) {
	for ; o != nil; o = o.Then {
		layer := *o
		layer.Then = nil
		layers = append(layers, layer)
	}
	return layers
}

// Layers returns the key's bans and overrides. The first one applies, and each uncovers the next when it ends.
func (b *bucket) Layers() (layers []api.Override) {
	for i := range b.Bans {
		layers = append(layers, stack(&b.Bans[i])...)
	}
	return append(layers, b.Overrides()...)
}

// Overrides returns the layers that are no bans.
func (b *bucket) Overrides() (layers []api.Override) {
	for _, o := range []*api.Override{b.Override, b.wider, b.LimitsFrom} {
		isListed := o == nil || slices.ContainsFunc(layers, func(l api.Override) bool { return l.ID() == o.ID() })
		if !isListed {
			layers = append(layers, stack(o)...)
		}
	}
	return layers
}

// OwnOverrides returns the layers that a permanent override of the key would replace.
func (b *bucket) OwnOverrides() []api.Override { return slices.DeleteFunc(b.Overrides(), isShared) }

// LostToATrial returns the layers that a temporary plan or temporary limits would replace. Only a permanent plan stays beneath those.
func (b *bucket) LostToATrial() []api.Override {
	return slices.DeleteFunc(b.OwnOverrides(), func(o api.Override) bool { return o.Plan != "" && o.ExpiresInMS == 0 })
}

// HasOwnBan reports whether there is a ban of exactly this key.
func (b *bucket) HasOwnBan() bool { return b.Ban != nil && !isShared(*b.Ban) }

// lastsForGood reports whether one of the key's overrides never expires, so that nothing beneath it matters.
func (b *bucket) lastsForGood() bool {
	return slices.ContainsFunc(b.Overrides(), func(o api.Override) bool { return o.ExpiresInMS == 0 })
}

// Bottom says what is left when all layers have ended, or returns "" if one of them doesn't end.
func (b *bucket) Bottom() string {
	switch {
	case b.lastsForGood():
		return ""
	case b.Override == nil, b.knowsWider && b.wider == nil:
		return "The policy's limits"
	}
	return "The policy's limits, unless a wider override covers the key"
}

// loadWider finds the override of a prefix or a network that the key's own one hides. An explanation leaves that
// out, so this asks about a neighbor that has none of its own. If that fails, the page only shows less.
func (b *bucket) loadWider(req *pageRequest) {
	hidesOverride := b.Override != nil && !isShared(*b.Override) && !b.lastsForGood()
	if !hidesOverride {
		return
	}
	neighbor := b.Key + "*" // it has the same prefixes, and no override can name it
	if addresses, ok := policy.NetworkOfKey(b.Key); ok {
		neighbor = addresses.String()
	}
	var e api.Explanation
	body := api.ExplainRequest{Policy: b.Name, Key: neighbor}
	if neighbor == b.Key || req.sendJSON(http.MethodPost, "/v1/explain", body, &e) != nil {
		return
	}
	if e.Override != nil && covers(e.Override.ID(), b.Key) {
		b.wider = e.Override
	}
	b.knowsWider = b.wider == e.Override
}

// Base returns the override whose limits the key has, even under a ban or a temporary action. It is nil for the policy's.
func (b *bucket) Base() *api.Override {
	if b.Override != nil && b.Override.Action == "" {
		return b.Override
	}
	return b.LimitsFrom
}

// baseLimits returns the limits of [bucket.Base], with all that they inherit.
func (b *bucket) baseLimits() []api.Limit {
	base, part := b.Base(), b.policy
	if base == nil {
		return b.policyLimits
	}
	if b.Anonymous {
		part = policy.AnonymousPart(part)
	}
	limits := policy.InheritedLimitsOf(part, &api.Override{Limits: policy.LimitsOf(b.policy, base)}) // only the whole has plans
	for i, l := range limits {
		if l.Per == api.Month && base.Then != nil {
			limits[i].StartsOn = cmp.Or(l.StartsOn, base.Then.StartsOn)
		}
	}
	return limits
}

// BillingDay returns the day on which an override starts the key's months, or 0 if none says so.
func (b *bucket) BillingDay() int64 {
	for _, o := range stack(b.Base()) {
		if day := policy.BillingDay(&o); day != 0 {
			return day
		}
	}
	return 0
}

// LastingPlan returns the plan that the key has when all temporary overrides have ended, or "".
func (b *bucket) LastingPlan() string {
	for _, o := range b.Overrides() {
		if o.ExpiresInMS == 0 {
			return o.Plan
		}
	}
	return ""
}
