package overrides

import (
	"cmp"
	"iter"
	"net/netip"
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

// AddressSource returns the source by which a check counts addresses, or "" if it has none. check may be nil.
func AddressSource(check *api.Check) string {
	for _, source := range cmp.Or(check, &policy.DefaultCheck).Key {
		if source == api.KeyAddress || source == api.KeyNetwork {
			return source
		}
	}
	return ""
}

// IsAddressHeader reports whether a source seems to yield addresses, as header:CF-Connecting-IP does.
func IsAddressHeader(source string) bool {
	return strings.HasPrefix(source, api.KeyHeader) && strings.HasSuffix(strings.ToLower(source), "-ip")
}

// MeantNetwork returns the network that the author of a key probably means. differs is true if the key is no caller's:
// an IPv6 address, or a network of several callers. check may be nil.
func MeantNetwork(check *api.Check, key string) (meant netip.Prefix, differs bool) {
	network, ok := policy.NetworkOfKey(key)
	if !ok {
		return meant, false
	}
	caller, _ := policy.NetworkOfKey(clientip.Key(network.Addr()))
	if AddressSource(check) == api.KeyNetwork {
		caller = clientip.Network(network.Addr())
	}
	return netip.PrefixFrom(network.Addr(), min(network.Bits(), caller.Bits())).Masked(), network != caller
}

// EscapingHeader returns a header with which a request escapes a ban or a deny of its address, or "". check may be nil.
func EscapingHeader(check *api.Check, o *api.Override) string {
	if check == nil || !shutsOut(o) || !NamesAddresses(o) {
		return ""
	}
	for _, source := range check.Key {
		if _, header, _ := strings.Cut(source, ":"); !IsAddressHeader(source) {
			return header // "" for an address, which every request has
		}
	}
	return ""
}

func shutsOut(o *api.Override) bool { return IsBan(o) || o.Action == api.ActionDeny }

// ShutsOutMany reports whether o bans or denies a network or a pattern.
func ShutsOutMany(o api.Override) bool { return shutsOut(&o) && IsShared(o) }

// Defeated iterates over the exemptions among stored that writes defeat, each with one such write.
func Defeated(stored, writes []api.Override) iter.Seq2[*api.Override, *api.Override] {
	return func(yield func(exemption, by *api.Override) bool) {
		exemptions, bans := NewIndex(stored, api.ActionAllow), NewIndex(writes, api.ActionBan)
		narrower := map[*api.Override]*api.Override{}
		for i := range writes {
			if exemption := exemptions.Covering(&writes[i]); ShutsOutMany(writes[i]) && narrower[exemption] == nil {
				narrower[exemption] = &writes[i]
			}
		}
		for i := range stored {
			o := &stored[i]
			if o.Action != api.ActionAllow {
				continue
			}
			// A wider deny leaves an exemption alone, but a wider ban doesn't.
			if by := cmp.Or(narrower[o], bans.Covering(o)); by != nil && !yield(o, by) {
				return
			}
		}
	}
}
