package hazards

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// These rules find raw keys: secrets whose requests count under a hash. No text names a raw key, because errors end up
// in logs.

// HasSecretSource reports whether a check hashes some header. check may be nil.
func HasSecretSource(check *api.Check) bool { return check != nil && hasSource(check, api.KeySecret) }

// HashesAll reports whether every key that a check yields is a hash or an address. check may be nil.
func HashesAll(check *api.Check) bool { return HasSecretSource(check) && forgeableHeader(check) == "" }

// IsRawKey reports whether key is written as callers send it, although a check only passes on its hash. A key with a
// tag is not one: it comes from an application that takes from the policy directly.
func IsRawKey(check *api.Check, key string) bool {
	return api.Tag(key) == key && isRawSecret(check, &api.Override{Key: key})
}

func isRawSecret(check *api.Check, o *api.Override) bool {
	return HashesAll(check) && !overrides.NamesAddresses(o) && o.Key != "*" && !hashForm.MatchString(o.Key)
}

// Schemes reports whether some, and whether all, of a check's secrets come from Authorization, whose value starts with
// a scheme. check may be nil.
func Schemes(check *api.Check) (some, all bool) {
	if check == nil {
		return false, false
	}
	hasOthers := false
	for _, source := range headerSources(check) {
		if strings.HasPrefix(source, api.KeySecret) {
			hasScheme := strings.HasSuffix(strings.ToLower(source), "authorization")
			some = some || hasScheme
			hasOthers = hasOthers || !hasScheme
		}
	}
	return some, some && !hasOthers
}

// SecretFlag ends the text of [RawKey]. Commands without that flag remove it.
const SecretFlag = " (--secret)"

// RawKey returns the hazard of a write for a raw key. hash is the key that the caller's requests are known to count
// under, or "".
func RawKey(p *api.Policy, key, hash string) Hazard {
	advice := "use its hash, " + cmp.Or(hash, keyhash.Of(key))
	bearer := keyhash.OfBearer(key)
	_, needsScheme := Schemes(p.Check)
	if bearer != "" && (hash == bearer || hash == "" && needsScheme) {
		advice = "use the hash of the header's whole value, which is " + bearer + " for 'Bearer KEY'"
	}
	h := hazard("policy %s counts requests by the hash of their key, so a change for the key itself would have no "+
		"effect, and would expose the key to operators; %s", p.Name, advice+SecretFlag)
	h.HasSecret = true
	return h
}

func rawSecret(p *api.Policy, o *api.Override) Hazard {
	if overrides.IsShared(*o) {
		return hazard("policy %s counts requests by the hash of their key, so a pattern would match none of them; "+
			"name each key's hash", p.Name)
	}
	return RawKey(p, o.Key, "")
}

// startsHashing reports whether next hashes a header that old doesn't.
func startsHashing(old, next *api.Check) bool {
	return slices.ContainsFunc(headerSources(next), func(source string) bool {
		isSame := func(other string) bool { return strings.EqualFold(other, source) }
		return strings.HasPrefix(source, api.KeySecret) && !slices.ContainsFunc(headerSources(old), isSame)
	})
}

// moveAdvice ends the refusal of a check that would leave something under raw keys.
const moveAdvice = "first copy that to the hashes, as deploy/hash-keys/README.md describes"

// findHashes returns a function that reports whether a stored key is a hash, for a check that starts hashing. Some API
// keys have the form of a hash. If callers use such keys, only the hash of another stored key counts as one.
func findHashes(stored Stored, old *api.Check) func(key string) bool {
	if stored.Usage == nil || forgeableHeader(old) == "" || HasSecretSource(old) {
		return hashForm.MatchString
	}
	hashes, used := map[string]bool{}, []string{}
	for o := range stored.Overrides {
		hashes[keyhash.Of(o.Key)] = true
	}
	err := stored.Usage(func(u *api.Usage) error {
		hashes[keyhash.Of(u.Key)] = true
		used = append(used, u.Key)
		return nil
	})
	if err == nil && policy.HasCredits(stored.Policy) {
		err = stored.Grants(func(g *api.Grant) error {
			hashes[keyhash.Of(g.Key)] = true
			return nil
		})
	}
	isRawHex := func(key string) bool { return hashForm.MatchString(key) && !hashes[key] }
	if err == nil && !slices.ContainsFunc(used, isRawHex) {
		return hashForm.MatchString
	}
	return func(key string) bool { return hashes[key] }
}

// leftBehind returns the hazards of a check that starts hashing, for what is stored under raw keys. A key's credits and
// usage count as moved once its hash has some too, because requests keep reaching the raw key until the edit.
func leftBehind(stored Stored, old, next *api.Check, isHash func(key string) bool) (list []Hazard) {
	if stored.Grants == nil || !startsHashing(old, next) {
		return nil
	}
	p := stored.Policy
	report := func(count int, what string, err error) {
		switch {
		case err != nil:
			list = append(list, hazard("the new check.key of policy %s may leave %s behind under raw keys, and they "+
				"can't be listed now (%v); try again", p.Name, what, err))
		case count > 0:
			list = append(list, hazard("the new check.key of policy %s would leave behind the %s of %s; %s",
				p.Name, what, describe.Count(count, "raw key", "raw keys"), moveAdvice))
		}
	}
	countRaw := func(amounts map[string]int64, isMoved func(raw, hashed int64) bool) (count int) {
		for key, raw := range amounts {
			isApplications := api.Tag(key) != key && forgeableHeader(old) == "" // see IsRawKey
			target := api.Override{Key: key}
			if isApplications || isHash(key) || overrides.NamesAddresses(&target) {
				continue
			}
			if isNewlyMissed(old, next, &target) && raw > 0 && !isMoved(raw, amounts[keyhash.Of(key)]) {
				count++
			}
		}
		return count
	}

	if policy.HasCredits(p) {
		balances := map[string]int64{}
		err := stored.Grants(func(g *api.Grant) error {
			balances[g.Key] += g.Remaining
			return nil
		})
		report(countRaw(balances, func(raw, hashed int64) bool { return hashed >= raw }), "credits", err)
	}
	if hasLongCounts(p.Limits) {
		used := map[string]int64{}
		err := stored.Usage(func(u *api.Usage) error {
			isLong := func(l api.Limit) bool { return l.Name == u.LimitName && matters(l, longPeriod) }
			if !u.Overflow && slices.ContainsFunc(p.Limits, isLong) {
				used[u.Key] += u.Used - u.FromCredits // an import can't move what credits have paid
			}
			return nil
		})
		report(countRaw(used, func(_, hashed int64) bool { return hashed > 0 }), "usage", err)
	}
	return list
}
