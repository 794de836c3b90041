package hazards

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// OfOverrides returns the hazards of an edit of a stored policy's overrides.
func OfOverrides(stored Stored, put []api.Override, removed []api.OverrideID) (list []Hazard) {
	p := stored.Policy
	check := cmp.Or(p.Check, &policy.DefaultCheck)
	var added []api.Override // those whose keys don't have that effect yet
	for i := range put {
		o := &put[i]
		before := stored.own(o.ID())
		isStored := before != nil
		if !isStored && isRawSecret(check, o) {
			list = append(list, rawSecret(p, o))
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
		list = append(list, ofChanges(stored, o)...)
		list = append(list, liftedSuspension(stored, o)...)
	}
	// A single write and a policy file mean to replace the exemption that they name, but a block list doesn't.
	var ended []api.OverrideID
	for _, id := range removed {
		if !id.IsNamed() || overrides.IsRemovedBy(&api.Override{Action: api.ActionAllow, FromFile: true}, id) {
			ended = append(ended, id.Target())
		}
	}
	for _, o := range added {
		if len(put) == 1 || o.FromFile {
			ended = append(ended, o.ID())
		}
	}
	return slices.Concat(list, ofTwins(stored, put, removed), newExemptions(stored, check, added),
		lostExemptions(stored, added, ended))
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
