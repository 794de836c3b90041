package warnings

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// OfPolicy returns all warnings about replacing old with next. old is nil for a new policy.
func OfPolicy(old, next *api.Policy) (list []Warning) {
	if old != nil {
		list = slices.Concat(DroppedByEdit(old, next), Resets(ResetParts(old, next)), OfEdit(old, next))
	}
	return append(list, OfSettings(old, next)...)
}

// OfEdit returns the side effects of replacing old with next, apart from [DroppedByEdit] and [Resets].
func OfEdit(old, next *api.Policy) (list []Warning) {
	if policy.HasCredits(old) && !policy.HasCredits(next) { // their owners have paid for them
		list = append(list, warn("policy %s: this turns credits off, so no key can spend its balance until a limit has "+
			"credits: true again", old.Name).
			remedy("GET /v1/credits?policy=%s shows the balances", old.Name).
			command("'rlstore credit list %s' shows the balances", old.Name))
	}
	list = append(list, pinnedBursts(old, next)...)
	for a, b := old, next; a != nil && b != nil; a, b = policy.AnonymousPart(a), policy.AnonymousPart(b) {
		list = append(list, renamedLimits("policy "+a.Name, a.Limits, b.Limits)...)
		list = append(list, renamedLimits("policy "+a.Name, a.Pool, b.Pool)...)
		if (a.Pool == nil) != (b.Pool == nil) {
			list = append(list, newBuckets(b)...)
		}
	}
	return list
}

// ResetParts returns the names of a policy and of its anonymous part, if they gain or lose a pool.
func ResetParts(old, next *api.Policy) (names []string) {
	for a, b := old, next; a != nil && b != nil; a, b = policy.AnonymousPart(a), policy.AnonymousPart(b) {
		if (a.Pool == nil) != (b.Pool == nil) {
			names = append(names, a.Name)
		}
	}
	return names
}

// Resets returns one warning for the results of [ResetParts], if there are any.
func Resets(names []string) []Warning {
	if len(names) == 0 {
		return nil
	}
	return []Warning{warn("This adds or removes a pool, so all buckets in these policies will start full again: %s",
		strings.Join(names, ", "))}
}

// OfSettings returns the warnings about a policy's settings. old is nil if the policy is new, or unknown.
func OfSettings(old, p *api.Policy) (list []Warning) {
	if p.Enforcement == api.EnforcementShadow && p.OnUnavailable == api.FailClosed && !policy.HasPermits(p) {
		w := warn("policy %s: with enforcement: shadow, its takes still fail in an outage", p.Name).
			remedy("to let them pass, add on_unavailable: open")
		w.IsNote = true
		list = append(list, w)
	}
	list = append(list, Escapes(old, p)...)
	if !policy.CountsNetworks(p.Check) {
		return list
	}
	sources := p.Check.Key
	if slices.Contains(sources[:slices.Index(sources, api.KeyNetwork)], api.KeyAddress) {
		list = append(list, warn("policy %s: no network is limited, because a check uses only the first source that a "+
			"request has, and address comes before network", p.Name).remedy("to limit both, use two policies"))
	}
	return list
}

// Escapes warns if anonymous takes get out of a limit on all keys. That may be intended, so only the edit that causes it
// gets the warning. old may be nil.
func Escapes(old, p *api.Policy) []Warning {
	fields := slices.DeleteFunc(escapedByAnonymous(p), func(field string) bool {
		return old != nil && slices.Contains(escapedByAnonymous(old), field)
	})
	if len(fields) == 0 {
		return nil
	}
	return []Warning{warn("policy %s: with a section anonymous, the policy's %s won't cover anonymous takes, "+
		"so a flood of new addresses gets past that", p.Name, describe.And(fields)).
		remedy("add %s to the section anonymous, too", describe.And(fields))}
}

// escapedByAnonymous returns the fields that limit all keys of a policy, but which its anonymous part lacks.
func escapedByAnonymous(p *api.Policy) (fields []string) {
	if p.Anonymous == nil {
		return nil
	}
	if p.Pool != nil && p.Anonymous.Pool == nil {
		fields = append(fields, "pool")
	}
	if p.MaxKeys != 0 && p.Anonymous.MaxKeys == 0 {
		fields = append(fields, "max_keys")
	}
	return fields
}

// pinnedBursts warns if a burst stops following the rates of plans. It follows them only while it equals the
// policy's rate, and a response has it even if nobody has set it.
func pinnedBursts(old, next *api.Policy) (list []Warning) {
	for i, l := range next.Limits {
		followed := func(o api.Limit) bool { return o.Name == l.Name && o.Burst == o.Rate }
		if l.Burst == 0 || l.Burst == l.Rate {
			continue
		}
		for _, plan := range policy.PlanNames(next) {
			inherits := func(o api.Limit) bool { return o.Name == l.Name && o.Rate != 0 && o.Burst == 0 }
			rate := policy.PlanLimits(next, plan)[i].Rate
			isNews := slices.ContainsFunc(old.Limits, followed) || old.Plans[plan] == nil && l.Burst < l.Rate
			if isNews && rate != l.Burst && slices.ContainsFunc(next.Plans[plan], inherits) {
				list = append(list, warn("policy %s: plan %s gets a burst of %d instead of %d, because the burst of "+
					"limit %q differs from its rate", next.Name, plan, l.Burst, rate, l.Name).
					remedy("drop burst, make it %d, or give the plan its own", l.Rate))
			}
		}
	}
	return list
}

// newBuckets says what else follows if p has just gained or lost its pool.
func newBuckets(p *api.Policy) (list []Warning) {
	if p.Pool != nil {
		list = append(list, warn("policy %s: with a pool, takes that use also will fail, "+
			"and so will most atomic batches with other policies", p.Name))
	} else {
		list = append(list, warn("policy %s: a key that still has a bucket from before the pool gets that one back, "+
			"instead of a full one", p.Name))
	}
	if slices.ContainsFunc(p.Limits, func(l api.Limit) bool { return l.Keep > 0 }) {
		list = append(list, warn("policy %s: keys can use the allowance of their current window again, "+
			"and it is listed as included", p.Name).remedy("to avoid that, make this edit when a window begins"))
	}
	return list
}

// renamedLimits warns if an edit drops one name and adds another. Such a rename refills every bucket. It
// can happen by accident when a second limit is added next to an unnamed one.
func renamedLimits(subject string, old, next []api.Limit) []Warning {
	dropped, added := MissingLimits(old, next), MissingLimits(next, old)
	if len(dropped) == 0 || len(added) == 0 {
		return nil
	}
	return []Warning{warn("%s: limit %q starts full, because counts are tied to a limit's name", subject, added[0]).
		remedy("to keep the counts, name it %q", dropped[0])}
}

// MissingLimits returns the names that are in a but not in b.
func MissingLimits(a, b []api.Limit) (names []string) {
	for _, l := range a {
		if !slices.ContainsFunc(b, func(other api.Limit) bool { return other.Name == l.Name }) {
			names = append(names, l.Name)
		}
	}
	return names
}
