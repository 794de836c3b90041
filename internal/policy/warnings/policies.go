package warnings

import (
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// OfPolicy returns all warnings about replacing old with next.
func OfPolicy(old, next *api.Policy) []Warning {
	return slices.Concat(DroppedByEdit(old, next), Resets(ResetParts(old, next)), OfEdit(old, next))
}

// OfEdit returns the side effects of replacing old with next, apart from [DroppedByEdit] and [Resets].
func OfEdit(old, next *api.Policy) (list []Warning) {
	if policy.HasCredits(old) && !policy.HasCredits(next) { // their owners have paid for them
		list = append(list, warn("policy %s: this turns credits off, so no key can spend its balance until a limit has "+
			"credits: true again", old.Name).
			remedy("GET /v1/credits?policy=%s shows the balances", old.Name).
			command("'rlstore credit list %s' shows the balances", old.Name))
	}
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

// newBuckets says what else follows if p has just gained or lost its pool.
func newBuckets(p *api.Policy) (list []Warning) {
	if p.Pool != nil {
		list = append(list, warn("policy %s: with a pool, takes that use also will fail, "+
			"and so will most atomic batches with other policies", p.Name))
	} else {
		list = append(list, warn("policy %s: a key that still has a bucket from before the pool gets that one back, "+
			"instead of a full one", p.Name))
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
