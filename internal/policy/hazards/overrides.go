package hazards

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// OfOverrides returns the hazards of an edit of a stored policy's overrides. Its merges must be unresolved.
func OfOverrides(stored Stored, put []api.Override, removed []api.OverrideID) (list []Hazard) {
	p := stored.Policy
	check := cmp.Or(p.Check, &policy.DefaultCheck)
	var added []api.Override // those whose keys don't have that effect yet
	for i := range put {
		o := &put[i]
		before := stored.Applying(o.ID())
		isStored := before != nil && before.ID() == o.ID()
		if !isStored && isRawSecret(check, o) {
			list = append(list, rawSecret(p.Name, o))
			continue // the other hazards would name the key
		}
		// An application can make other keys of addresses than the middleware does, such as an IPv6 /56. Finding that
		// out costs a request, which is pointless once the edit has a hazard.
		if h, ok := missedCallers(check, o); ok && !isStored && (len(list) > 0 || !stored.IsUsed(literalKey(o))) {
			list = append(list, h)
		}
		if !isStored || before.Action != o.Action {
			added = append(added, *o)
		}
		list = append(list, ofLimits(p, before, o)...)
	}
	// A single write and a policy file mean to replace the exemption that they name, but a block list doesn't.
	ended := slices.Clone(removed)
	for _, o := range added {
		if len(put) == 1 || o.FromFile {
			ended = append(ended, o.ID())
		}
	}
	return slices.Concat(list, newExemptions(stored, check, added), lostExemptions(stored, added, ended))
}

// ofLimits returns the hazards of custom limits for keys to which before applies. before may be nil.
func ofLimits(p *api.Policy, before, o *api.Override) []Hazard {
	id := o.ID()
	if o.Merge && !overrides.IsTemporary(o) && before != nil && overrides.IsPermanentPlan(before) {
		return []Hazard{hazard("a merge without an end would take %s off the plan %s, so later edits of the plan "+
			"wouldn't reach it; add a ttl (--ttl), or assign another plan", id, before.Plan)}
	}
	if o.Merge || len(o.Limits) == 0 {
		return nil
	}
	for before != nil && before.Action != "" { // compare with the limits that the key would otherwise have
		before = before.Then
	}
	if before == nil && id.Key != "*" && overrides.MayBeAnonymous(p, id) {
		p = policy.AnonymousPart(p)
	}
	old, next := overrides.ChargedLimits(p, before), overrides.ChargedLimits(p, o)
	isFilesOwn := before != nil && before.ID() == id && before.FromFile && before.Limits != nil
	if o.FromFile && isFilesOwn { // a file can remove a quota from both the policy and the override
		remaining := slices.Concat(p.Limits, next)
		old = slices.DeleteFunc(slices.Clone(old), func(l api.Limit) bool {
			return !slices.ContainsFunc(remaining, func(other api.Limit) bool { return other.Per == l.Per })
		})
	}
	list := append(droppedQuotas(o, old, next), renamed(id.String(), old, next)...)
	switch {
	case o.FromFile: // it must still apply after a billing service has given the key a day
		return append(list, movedMonths(id, p.Limits, next)...)
	case !overrides.IsTemporary(o) || overrides.BillingDay(before) == 0: // temporary limits keep the key's own day
		return append(list, movedMonths(id, old, next)...)
	}
	return list
}

// newExemptions finds the first exemption of addresses in a policy whose keys visitors choose.
func newExemptions(stored Stored, check *api.Check, added []api.Override) []Hazard {
	exemptsAddress := func(o api.Override) bool { return o.Action == api.ActionAllow && overrides.NamesAddresses(&o) }
	header, i := forgeableHeader(check), slices.IndexFunc(added, exemptsAddress)
	if header == "" || i < 0 || firstExemptAddress(stored) != nil {
		return nil
	}
	return []Hazard{forgedExemption(stored.Policy.Name, header, &added[i])}
}

// lostExemptions finds the exempt addresses that bans or denies of networks would shut out.
func lostExemptions(stored Stored, added []api.Override, ended []api.OverrideID) (list []Hazard) {
	var exemptions, shutOut []api.Override
	for _, o := range added {
		isStated := o.FromFile && o.Action == api.ActionDeny // beside the exemptions of the same file
		switch {
		case !overrides.NamesAddresses(&o):
		case o.Action == api.ActionAllow:
			exemptions = append(exemptions, o)
		case overrides.ShutsOutMany(o) && !isStated:
			shutOut = append(shutOut, o)
		}
	}
	if shutOut == nil {
		return nil
	}
	for o := range stored.Exemptions {
		if overrides.NamesAddresses(&o) && !slices.Contains(ended, o.ID()) {
			exemptions = append(exemptions, o)
		}
	}
	for exemption, by := range overrides.Defeated(exemptions, shutOut) {
		list = append(list, hazard("the %s of %s would deny %s, which policy %s exempts; leave that entry out, "+
			"or remove the exemption first", by.Action, by.ID(), exemption.ID(), stored.Policy.Name))
	}
	return list
}
