package policy

import (
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// ParseNetwork returns the canonical form of an override's network. A bare address is a network of one address, and
// an IPv4-mapped network is an IPv4 network. Errors are [api.InvalidRequest] problems.
func ParseNetwork(text string) (netip.Prefix, error) {
	p, ok := parsePrefix(text)
	switch {
	case !ok || strings.Contains(text, "%"):
		return netip.Prefix{}, api.NewProblem(api.InvalidRequest,
			"invalid network %.80q; write an address, or a network such as 10.0.0.0/8 or 2001:db8::/32", text)
	case p != p.Masked(): // a wrong guess could exempt or deny millions of addresses
		return netip.Prefix{}, api.NewProblem(api.InvalidRequest,
			"%s is not the start of a network; write %s for the whole network, or %s for one address",
			text, p.Masked(), p.Addr())
	}
	return p, nil
}

// NetworkOfKey returns the addresses that a key stands for, if it is an address or a network.
func NetworkOfKey(key string) (netip.Prefix, bool) {
	if !mayBeAddress(key) {
		return netip.Prefix{}, false
	}
	p, ok := parsePrefix(key)
	return p.Masked(), ok
}

// LimiterPrefix begins the keys of Flask-Limiter.
const LimiterPrefix = "LIMITER/"

// CallerOf returns the part of a key that networks are matched against. That is the whole key, except for
// Flask-Limiter's "LIMITER/[prefix/]caller/route/5/1/hour". Its route never counts, because it can be the Host header.
func CallerOf(key string) string {
	parts, ok := strings.CutPrefix(key, LimiterPrefix)
	if !ok {
		return key
	}
	caller, rest, _ := strings.Cut(parts, "/")
	for room := strings.Count(rest, "/") - 3; room > 0 && !mayBeAddress(caller); room-- { // the prefix may have slashes
		caller, rest, _ = strings.Cut(rest, "/")
	}
	return caller
}

// mayBeAddress rules out most other keys within a few bytes. Package netip would allocate an error for each.
func mayBeAddress(key string) bool {
	dots, colons := 0, 0
	for i := 0; i < len(key) && key[i] != '/' && key[i] != '%'; i++ {
		switch c := key[i]; {
		case c == '.':
			dots++
		case c == ':':
			colons++
		case '0' <= c && c <= '9', 'a' <= c && c <= 'f', 'A' <= c && c <= 'F':
		default:
			return false
		}
	}
	return dots == 3 || colons >= 2
}

// parsePrefix parses an address or a network. It drops an address's zone, and keeps the bits after the prefix.
func parsePrefix(text string) (netip.Prefix, bool) {
	if !strings.Contains(text, "/") {
		addr, err := netip.ParseAddr(text)
		addr = addr.Unmap()
		return netip.PrefixFrom(addr, addr.BitLen()), err == nil
	}
	const mappedBits = 96 // of ::ffff:0:0/96
	p, err := netip.ParsePrefix(text)
	if p.Addr().Is4In6() && p.Bits() >= mappedBits {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-mappedBits)
	}
	return p, err == nil
}
