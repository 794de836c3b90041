// Package clientip identifies callers by their IP addresses.
package clientip

import (
	"net/netip"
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

// IsLoopback reports whether a host name or an IP address, without a port, always means this machine.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
