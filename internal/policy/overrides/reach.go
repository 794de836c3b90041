package overrides

import (
	"cmp"
	"regexp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

var addressPattern = regexp.MustCompile(`^(\d{1,3}\.){1,3}\*$`)

// NamesAddresses reports whether o is for an address, a network, or a pattern such as 198.18.*.
func NamesAddresses(o *api.Override) bool {
	_, ok := policy.NetworkOfKey(cmp.Or(o.Network, o.Key))
	return ok || addressPattern.MatchString(o.Key)
}
