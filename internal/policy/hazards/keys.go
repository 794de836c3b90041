package hazards

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// These rules find overrides that no caller's key would match.

var hashForm = regexp.MustCompile(`^[0-9a-f]{32}$`)

// headerSources returns the header and secret sources that a check uses. Every request has an address, so the sources
// after one don't count.
func headerSources(check *api.Check) []string {
	if i := slices.Index(check.Key, overrides.AddressSource(check)); i >= 0 {
		return check.Key[:i]
	}
	return check.Key
}

func hasPrefix(prefix string) func(string) bool {
	return func(source string) bool { return strings.HasPrefix(source, prefix) }
}

func hasSource(check *api.Check, prefix string) bool {
	return slices.ContainsFunc(headerSources(check), hasPrefix(prefix))
}

// ofSources finds the headers that must not be a key as they are.
func ofSources(p *api.Policy) (list []Hazard) {
	for _, source := range headerSources(cmp.Or(p.Check, &policy.DefaultCheck)) {
		_, header, _ := strings.Cut(source, ":")
		switch {
		case clientip.IsHopList(header):
			list = append(list, hazard("visitors could bypass policy %s by forging %s; use address in check.key",
				p.Name, http.CanonicalHeaderKey(header)))
		case strings.HasPrefix(source, api.KeyHeader) && keyhash.IsSecretHeader(header):
			list = append(list, hazard("policy %s would store the secrets in %s, and show them in usage, denials and "+
				"the dashboard; use secret:%[2]s in check.key", p.Name, http.CanonicalHeaderKey(header)))
		}
	}
	return list
}

// displaced returns the header and secret sources of old that next removes, or puts behind another one.
func displaced(old, next *api.Check) []string {
	before, after := headerSources(old), headerSources(next)
	for len(before) > 0 && len(after) > 0 && strings.EqualFold(before[0], after[0]) {
		before, after = before[1:], after[1:]
	}
	return before
}

// missedCallers finds why o matches none of the callers that it seems to name.
func missedCallers(check *api.Check, o *api.Override) (_ Hazard, ok bool) {
	if human.IsRounded(o.Key) {
		return hazard("the key %s looks like a number that a spreadsheet has rounded; export it as text", o.Key), true
	}
	if overrides.NamesAddresses(o) && overrides.AddressSource(check) == "" && !hasSource(check, api.KeyHeader) {
		return hazard("the policy's check.key has no address, so no request would match %s; "+
			"use a policy with check: {key: [address]}, and check that policy first", o.ID()), true
	}
	network, isAddress := policy.NetworkOfKey(o.Key + o.Network)
	meant, differs := overrides.MeantNetwork(check, o.Key+o.Network)
	isNarrower := network.Bits() > meant.Bits()
	pasted := clientip.Parse(strings.TrimSpace(o.Key))
	const useNetwork = "; use the network %s (--network)"
	switch {
	case !isAddress && pasted.IsValid():
		return hazard("the key %q has a port, brackets or spaces, so it would match no caller's address; use %s",
			o.Key, keyOf(check, pasted.String())), true
	case !isAddress:
	case network.IsSingleIP() && slices.ContainsFunc(check.Key, overrides.IsAddressHeader): // it may be the whole key
	case isNarrower:
		return hazard("callers at that address are counted by their /%d, so none would match %s"+useNetwork,
			meant.Bits(), o.ID(), meant), true
	case o.Key != "" && (differs || o.Key != keyOf(check, network.Addr().String())):
		return hazard("the key %s would match only that text, and no caller's address"+useNetwork, o.Key, meant), true
	}
	return Hazard{}, false
}

// keyOf returns the key of a caller with this address.
func keyOf(check *api.Check, address string) string {
	if overrides.AddressSource(check) == api.KeyNetwork {
		return clientip.NetworkKey(clientip.Parse(address))
	}
	return clientip.Key(clientip.Parse(address))
}

// literalKey returns the key that o would match if an application used its text as it is.
func literalKey(o *api.Override) string {
	if network, _ := policy.NetworkOfKey(o.Network); network.IsSingleIP() {
		return network.Addr().String()
	}
	return cmp.Or(o.Key, o.Network)
}

// isNewlyMissed reports whether requests that match o under the old check would escape it under the next.
func isNewlyMissed(old, next *api.Check, o *api.Override) bool {
	if o.Key == "*" {
		return false
	}
	misses := func(check *api.Check) bool {
		_, isMissed := missedCallers(check, o)
		return isMissed || isRawSecret(check, o)
	}
	loses := func(prefix string) bool { return slices.ContainsFunc(displaced(old, next), hasPrefix(prefix)) }
	switch {
	case misses(old):
		return false
	case misses(next):
		return true
	case overrides.NamesAddresses(o):
		return overrides.EscapingHeader(next, o) != "" && overrides.EscapingHeader(old, o) == ""
	case hashForm.MatchString(o.Key) && hasSource(old, api.KeySecret):
		return loses(api.KeySecret)
	}
	return loses(api.KeyHeader)
}

// forgeableHeader returns a header whose value becomes the key although visitors choose it, or "".
func forgeableHeader(check *api.Check) string {
	for _, source := range headerSources(check) {
		if header, ok := strings.CutPrefix(source, api.KeyHeader); ok && !overrides.IsAddressHeader(source) {
			return header
		}
	}
	return ""
}

func firstExemptAddress(stored Stored) *api.Override {
	for o := range stored.Exemptions {
		if overrides.NamesAddresses(&o) {
			return &o
		}
	}
	return nil
}

func forgedExemption(policyName, header string, exemption *api.Override) Hazard {
	return hazard("policy %s would exempt %s, and use the header %s as the key, so any visitor could become exempt by "+
		"sending such an address in it; use secret:%[3]s in check.key, or exempt the addresses in a separate policy",
		policyName, exemption.ID(), header)
}
