package warnings

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// Miss is a reason why checks from the addresses of an override get a key that it doesn't match.
type Miss struct {
	Warning
	byNetwork bool // so it misses them all; otherwise, only those with a header
}

// MissedRequests returns at most one miss of each kind, in the order of the sources. It returns nil if o names no
// addresses. check may be nil.
func MissedRequests(check *api.Check, o *api.Override) (list []Miss) {
	if check == nil || !overrides.NamesAddresses(o) {
		return nil
	}
	network, _ := policy.NetworkOfKey(cmp.Or(o.Network, o.Key)) // invalid for a pattern
	const remedy = "set it in a policy with check: {key: [address]}, and check that policy first (docs/crawlers.md)"
	shutsOut := o.Action == api.ActionBan || o.Action == api.ActionDeny
	for _, source := range check.Key {
		_, header, isHeader := strings.Cut(source, ":")
		switch {
		case isHeader && shutsOut && !hasAddress(source) && list == nil:
			w := warn("a %s of addresses doesn't reach requests with the header %s, even if its value is invented",
				o.Action, header)
			list = append(list, Miss{Warning: w.remedy(remedy)})
		case source == api.KeyNetwork && network.Bits() > clientip.Network(network.Addr()).Bits():
			w := warn("this policy counts whole networks, so what is set for less than a /24 or an IPv6 /48 has no effect")
			return append(list, Miss{Warning: w.remedy(remedy), byNetwork: true})
		case !isHeader:
			return list
		}
	}
	return list
}

// NewlyMissed reports whether an edit of a check gives o a kind of miss that it didn't have.
func NewlyMissed(old, next *api.Check, o *api.Override) (_ Warning, ok bool) {
	before := MissedRequests(old, o)
	for _, miss := range MissedRequests(next, o) {
		covers := func(earlier Miss) bool { return earlier.byNetwork || !miss.byNetwork }
		if !slices.ContainsFunc(before, covers) {
			return miss.Warning, true
		}
	}
	return Warning{}, false
}

// hasAddress reports whether a source seems to yield addresses, as header:CF-Connecting-IP does.
func hasAddress(source string) bool {
	return strings.HasPrefix(source, api.KeyHeader) && strings.HasSuffix(strings.ToLower(source), "-ip")
}

// MeantNetwork returns the network that the author of a key probably means, if the key is no caller's: an IPv6 address,
// or a network of several callers. check may be nil.
func MeantNetwork(check *api.Check, key string) (meant netip.Prefix, ok bool) {
	network, ok := policy.NetworkOfKey(key)
	if !ok {
		return meant, false
	}
	caller, _ := policy.NetworkOfKey(clientip.Key(network.Addr()))
	if policy.CountsNetworks(check) {
		caller = clientip.Network(network.Addr())
	}
	return netip.PrefixFrom(network.Addr(), min(network.Bits(), caller.Bits())).Masked(), network != caller
}

// missedCallers warns if an override names addresses, but misses the keys that rlstore makes of them.
func missedCallers(p *api.Policy, o *api.Override) []Warning {
	network, _ := policy.NetworkOfKey(o.Key + o.Network)
	meant, isMissed := MeantNetwork(p.Check, o.Key+o.Network)
	isNarrower := network.Bits() > meant.Bits()
	switch {
	case !isMissed:
		return misspelledKey(p.Check, o.Key, network)
	case isNarrower && policy.CountsNetworks(p.Check): // MissedRequests says why
		return nil
	case isNarrower:
		subject := "network " + o.Network
		if o.Key != "" {
			subject = "key " + o.Key
		}
		const problem = "%s and /v1/check count IPv6 callers by their /64, so the %s never matches their keys"
		w := warn(problem, "the middleware", subject).remedy("to match them, use the network %s", meant)
		w.withFlags = fmt.Sprintf(problem+"; to match them, use %s", "rlhttp.ByIP", subject, meant)
		return []Warning{w}
	case o.Key == "":
		return nil
	}
	return []Warning{warn("the key %s matches only that text", o.Key).
		remedy("to match the addresses in it, use the field network instead of key").
		command("to match the addresses in it, use --network %s, or the field network", network)}
}

// misspelledKey warns if a key names one caller, but not in the text that rlstore makes of it. caller may be invalid.
func misspelledKey(check *api.Check, key string, caller netip.Prefix) []Warning {
	if key == "" || !caller.IsValid() {
		return nil
	}
	text := clientip.Key(caller.Addr())
	if policy.CountsNetworks(check) {
		text = caller.String()
	}
	if key == text {
		return nil
	}
	const advice = "to match that caller in any spelling, use %s %s"
	return []Warning{warn("the key %s matches only that text, but the middleware writes it as %s", key, text).
		remedy(advice, "the network", caller).command(advice, "--network", caller)}
}
