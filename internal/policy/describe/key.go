package describe

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// CallerKey returns the key under which the middlewares and /v1/check count a caller with this IPv6 address: its /64,
// or the IPv4 address that it maps. For any other text, it returns "".
func CallerKey(address string) string {
	if strings.Count(address, ":") < 2 { // an IPv4 address with a port may well be a key
		return ""
	}
	return clientip.Key(clientip.Parse(strings.TrimSpace(address)))
}

// Refill returns how many tokens a reset gives a key of one of its limits. Credits are no part of that.
func Refill(x *api.Explanation, l api.LimitState) int64 {
	left := l.Remaining + x.Headroom[l.Name]
	if x.Credits != nil && l.Name == x.CreditLimit {
		left = max(0, left-*x.Credits)
	}
	return max(0, l.Limit-left)
}

// MayBeHeldBack reports whether a key may have a block or a pause. An override hides them, and so does enforcement off.
func MayBeHeldBack(x *api.Explanation) bool {
	isHidden := x.Source == api.SourceOverride || x.Enforcement == api.EnforcementOff
	return isHidden || x.BlockedForMS > 0 || x.PausedForMS > 0
}
