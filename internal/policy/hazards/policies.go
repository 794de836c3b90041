package hazards

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// OfPolicy returns the hazards of creating a policy, or of replacing the stored one.
func OfPolicy(stored Stored, next *api.Policy) []Hazard {
	old := stored.Policy
	if old == nil {
		return ofSettings(next)
	}
	known := ofSettings(old)
	list := slices.DeleteFunc(ofSettings(next), func(h Hazard) bool { return slices.Contains(known, h) })
	for a, b := old, next; a != nil && b != nil; a, b = policy.AnonymousPart(a), policy.AnonymousPart(b) {
		list = append(list, renamed("each key of policy "+a.Name, a.Limits, b.Limits)...)
		list = append(list, renamed("the pool of policy "+a.Name, a.Pool, b.Pool)...)
		// With credits, the catalog rejects the edit even if it is forced.
		if (a.Pool == nil) != (b.Pool == nil) && hasLongCounts(a.Limits) && !policy.HasCredits(a) {
			list = append(list, hazard("adding or removing a pool moves all keys of policy %s to other buckets, so "+
				"each would get a second allowance; put the shared limit into a separate policy, or force this edit "+
				"when a window begins", a.Name))
		}
	}
	for a, b := old, next; a != nil; a, b = policy.AnonymousPart(a), anonymousOrOwn(b) {
		list = append(list, endedBilling(a.Name, a.Limits, b.Limits)...)
	}
	return slices.Concat(list, pinnedBursts(old, next), plansWithoutOverage(old, next), ofContracts(stored, next),
		ofCheck(stored, next))
}

// ofSettings returns the hazards that a policy has on its own.
func ofSettings(p *api.Policy) (list []Hazard) {
	escapes := func(field string) {
		list = append(list, hazard("the %s of policy %s wouldn't cover anonymous takes, so a flood of new addresses "+
			"would get past it; add %[1]s to the anonymous section too", field, p.Name))
	}
	if p.Anonymous != nil && p.Pool != nil && p.Anonymous.Pool == nil {
		escapes("pool")
	}
	if p.Anonymous != nil && p.MaxKeys != 0 && p.Anonymous.MaxKeys == 0 {
		escapes("max_keys")
	}
	if policy.CountsNetworks(p.Check) && overrides.AddressSource(p.Check) != api.KeyNetwork {
		list = append(list, hazard("policy %s would limit no network, because a check uses only the first source that "+
			"a request has, and address comes before network; to limit both, use two policies", p.Name))
	}
	list = append(list, ofSources(p)...)
	for _, key := range p.HotKeys {
		if _, isPattern := api.CutPattern(key); isPattern {
			h := hazard("hot_keys of policy %s has the pattern %q, which would match nothing; list each key",
				p.Name, key)
			h.IsInvalid = true
			list = append(list, h)
		}
	}
	return list
}

// pinnedBursts finds the plans whose burst would stop following their rate. It follows only while the policy's burst
// equals the policy's rate, and a response has the burst even if the document didn't.
func pinnedBursts(old, next *api.Policy) (list []Hazard) {
	for i, l := range next.Limits {
		followed := func(o api.Limit) bool { return o.Name == l.Name && o.Burst == o.Rate }
		if l.Burst == 0 || l.Burst == l.Rate || !slices.ContainsFunc(old.Limits, followed) {
			continue
		}
		for _, plan := range policy.PlanNames(next) {
			inherits := func(o api.Limit) bool { return o.Name == l.Name && o.Rate != 0 && o.Burst == 0 }
			rate := policy.PlanLimits(next, plan)[i].Rate
			if rate != l.Burst && slices.ContainsFunc(next.Plans[plan], inherits) {
				list = append(list, hazard("plan %s of policy %s would get a burst of %d instead of %d, because the "+
					"burst of limit %q differs from its rate; remove burst, or give the plan its own",
					plan, next.Name, l.Burst, rate, l.Name))
			}
		}
	}
	return list
}

// ofCheck returns the hazards of a new check.key for the stored overrides.
func ofCheck(stored Stored, next *api.Policy) (list []Hazard) {
	old, check := cmp.Or(stored.Policy.Check, &policy.DefaultCheck), cmp.Or(next.Check, &policy.DefaultCheck)
	if slices.Equal(old.Key, check.Key) {
		return nil
	}
	var candidates []api.OverrideID
	hashes, isHashing, isHash := map[api.OverrideID]bool{}, startsHashing(old, check), hashForm.MatchString
	if isHashing {
		isHash = findHashes(stored, old)
	}
	for o := range stored.Overrides {
		isForNewCheck := isHash(o.Key) && HasSecretSource(check) && !HasSecretSource(old)
		if !isForNewCheck && isNewlyMissed(old, check, &o) {
			candidates = append(candidates, o.ID())
		} else if isHashing && isHash(o.Key) {
			hashes[o.ID()] = true
		}
	}
	var missed tally
	advice := "use a separate policy for the new key, or remove those first"
	for _, id := range candidates {
		hashed, o := id, api.Override{Key: id.Key, Network: id.Network}
		hashed.Key = keyhash.Of(id.Key)
		if hashes[hashed] { // the raw key needs its own until the edit
			continue
		}
		isRaw := isRawSecret(check, &o) || isHashing && !overrides.NamesAddresses(&o) && !isHash(o.Key)
		if isRaw {
			id.Key = "a raw key" // errors end up in logs
			if id.Action != api.ActionBan {
				id.Key = "for a raw key"
			}
			advice = moveAdvice
		}
		missed.add(id)
	}
	if missed.count > 0 {
		list = append(list, hazard("with the new check.key of policy %s, requests would no longer match %s; %s",
			next.Name, &missed, advice))
	}
	list = append(list, leftBehind(stored, old, check, isHash)...)
	if header := forgeableHeader(check); header != "" && forgeableHeader(old) == "" {
		if exemption := firstExemptAddress(stored); exemption != nil {
			list = append(list, forgedExemption(next.Name, header, exemption))
		}
	}
	return list
}

// OfDeletion returns the hazards of deleting a stored policy.
func OfDeletion(stored Stored) []Hazard {
	isLost := func(o *api.Override) bool {
		return !o.FromFile && (o.Plan != "" || !overrides.IsTemporary(o))
	}
	var lost tally
	for o := range stored.Overrides {
		if slices.ContainsFunc(overrides.Of(&o), isLost) {
			lost.add(o.ID())
		}
	}
	if lost.count == 0 {
		return nil
	}
	return []Hazard{hazard("deleting policy %s would also delete %s, which no policy file has set, so applying a file "+
		"again wouldn't restore them; 'rlstore policy override list %[1]s' shows them", stored.Policy.Name, &lost)}
}

// tally counts overrides and bans, and names the first.
type tally struct {
	count int
	first api.OverrideID
}

func (t *tally) add(id api.OverrideID) {
	if t.count == 0 {
		t.first = id
	}
	t.count++
}

func (t *tally) String() string {
	if t.count == 1 {
		return "the " + describe.Subject(t.first)
	}
	return "the " + describe.Subject(t.first) + " and " + describe.Count(t.count-1, "other", "others")
}
