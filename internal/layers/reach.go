package layers

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

var addressPattern = regexp.MustCompile(`^(\d{1,3}\.){1,3}\*$`)

// NamesAddresses reports whether o is for an address, a network, or a pattern such as 198.18.*.
func NamesAddresses(o *api.Override) bool {
	_, ok := policy.NetworkOfKey(cmp.Or(o.Network, o.Key))
	return ok || addressPattern.MatchString(o.Key)
}

// MissedRequests says which checks from the addresses of o get a key that o doesn't match, and what to do. It returns
// "" if there are none, or if o names no addresses. check may be nil.
func MissedRequests(check *api.Check, o *api.Override) string {
	if check == nil || !NamesAddresses(o) {
		return ""
	}
	network, _ := policy.NetworkOfKey(cmp.Or(o.Network, o.Key)) // invalid for a pattern
	const remedy = "set it in a policy with check: {key: [address]}, and check that policy first (docs/crawlers.md)"
	shutsOut := o.Action == api.ActionBan || o.Action == api.ActionDeny
	for _, source := range check.Key {
		_, header, isHeader := strings.Cut(source, ":")
		switch {
		case isHeader && shutsOut && !hasAddress(source):
			return fmt.Sprintf("a %s of addresses doesn't reach requests with the header %s, even if its value is "+
				"invented; %s", o.Action, header, remedy)
		case source == api.KeyNetwork && network.Bits() > clientip.Network(network.Addr()).Bits():
			return "this policy counts whole networks, so what is set for less than a /24 or an IPv6 /48 has no effect; " +
				remedy
		case !isHeader:
			return ""
		}
	}
	return ""
}

// hasAddress reports whether a source seems to yield addresses, as header:CF-Connecting-IP does.
func hasAddress(source string) bool {
	return strings.HasPrefix(source, api.KeyHeader) && strings.HasSuffix(strings.ToLower(source), "-ip")
}
