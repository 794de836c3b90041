// Package clientip identifies callers by their IP addresses.
package clientip

import (
	"net/netip"
	"slices"
	"strings"
)

// Parse returns the IP address in s, which may also have brackets, a port and a zone. An IPv4-mapped
// IPv6 address becomes IPv4. If s has no IP address, the result is invalid.
func Parse(s string) netip.Addr {
	ip, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"))
	if err != nil {
		withPort, _ := netip.ParseAddrPort(s)
		ip = withPort.Addr()
	}
	return ip.Unmap().WithZone("")
}

// Key identifies a client by its address, for example "192.0.2.7". For IPv6, it returns the /64
// network, for example "2001:db8:0:1::/64", because a client usually owns all addresses in it. If ip is
// invalid, it returns "".
func Key(ip netip.Addr) string {
	switch {
	case ip.Is4():
		return ip.String()
	case ip.Is6():
		return netip.PrefixFrom(ip, 64).Masked().String()
	}
	return ""
}

// Network returns the /24 of an address or, for IPv6, its /48. Those are the smallest networks that the internet routes.
func Network(ip netip.Addr) netip.Prefix {
	if ip.Is4() {
		return netip.PrefixFrom(ip, 24).Masked()
	}
	return netip.PrefixFrom(ip, 48).Masked()
}

// NetworkKey is like [Key] for the [Network] of ip.
func NetworkKey(ip netip.Addr) string {
	if !ip.IsValid() {
		return ""
	}
	return Network(ip).String()
}

// Proxies lists the networks of the proxies that a server trusts.
type Proxies []netip.Prefix

// IsValid reports whether all networks are.
func (ps Proxies) IsValid() bool {
	return !slices.ContainsFunc(ps, func(p netip.Prefix) bool { return !p.IsValid() })
}

// Contains reports whether ip belongs to a trusted proxy.
func (ps Proxies) Contains(ip netip.Addr) bool {
	return slices.ContainsFunc(ps, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// CallerKey returns the [Key] of the address from [Proxies.Caller].
func (ps Proxies) CallerKey(peer string, onUnixSocket bool, forwardedFor []string) string {
	ip, _ := ps.Caller(peer, onUnixSocket, forwardedFor)
	return Key(ip)
}

// Caller returns the address of whoever has sent a request, which came from peer with these values of X-Forwarded-For.
// It reads them from right to left, up to the first address that is not a trusted proxy. A peer on a Unix socket is
// one. isForwarded is false if the result is the peer's own address.
func (ps Proxies) Caller(peer string, onUnixSocket bool, forwardedFor []string) (ip netip.Addr, isForwarded bool) {
	ip, hops := Parse(peer), strings.Join(forwardedFor, ",")
	for ps.Contains(ip) || !ip.IsValid() && onUnixSocket {
		i := strings.LastIndexByte(hops, ',')
		from := Parse(strings.TrimSpace(hops[i+1:]))
		if !from.IsValid() {
			break
		}
		ip, hops = from, hops[:max(i, 0)]
		isForwarded = true
	}
	return ip, isForwarded
}

// IsLoopback reports whether a host name or an IP address, without a port, always means this machine.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}

var (
	sharedSpace  = netip.MustParsePrefix("100.64.0.0/10") // RFC 6598; some clouds and VPNs use it as a private network
	istioSidecar = netip.MustParseAddr("::6")             // unlike 127.0.0.6, it isn't a loopback address
)

// IsPrivate reports whether ip belongs to this machine or an internal network, where a peer that sends X-Forwarded-For
// is probably a proxy. The SDKs have the same list, which sdk/scenarios.json checks.
func IsPrivate(ip netip.Addr) bool {
	isLocal := ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip == istioSidecar
	return isLocal || ip.IsPrivate() || sharedSpace.Contains(ip)
}

// IsHopList reports whether proxies append to this header, so that its first entries are the caller's own text.
func IsHopList(header string) bool {
	return strings.EqualFold(header, "X-Forwarded-For") || strings.EqualFold(header, "Forwarded")
}
