package rlhttp

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// ByHeader uses a header's value as the key, for example a customer id that your gateway has set. A
// request has no key unless it has the header exactly once. Operators can see keys, so pass secrets
// such as API keys through [Hashed]. For a header with an IP address, use [ByIPHeader].
func ByHeader(name string) KeyFunc {
	return func(r *http.Request) string {
		v := r.Header.Values(name)
		if len(v) != 1 {
			return ""
		}
		return strings.TrimSpace(v[0])
	}
}

// Hashed keeps secret keys out of the cluster. It replaces each key with the first 32 hex digits of
// its SHA-256 hash.
func Hashed(f KeyFunc) KeyFunc {
	return func(r *http.Request) string { return keyhash.Of(f(r)) }
}

// ByIP charges the caller's IP address, for example "192.0.2.7". For IPv6, it charges the /64
// network, for example "2001:db8:0:1::/64", because a caller usually owns all addresses in it.
//
// If you run proxies, such as load balancers, pass their networks. For connections from them, ByIP
// finds the caller in X-Forwarded-For: it reads the header from right to left and stops at the
// first address that is not a trusted proxy. It ignores the rest, because callers can forge it. If
// it finds no such address, it charges the last trusted proxy that it read. The networks must not
// include callers, who could otherwise spoof their address.
//
// A connection on a Unix socket has no IP address, so ByIP always treats it as a trusted proxy. That proxy must add the
// caller to X-Forwarded-For. Otherwise, the request has no key, or one that the caller has chosen.
func ByIP(trusted ...netip.Prefix) KeyFunc {
	return byForwardedIP(trusted, func(h http.Header) []string { return h.Values("X-Forwarded-For") })
}

// ByIPHeader charges the IP address in a header that a CDN sets, such as CF-Connecting-IP. Its keys match [ByIP]'s.
//
// The header counts only if the connection comes from a trusted network or a Unix socket, and only if it occurs once
// and holds one valid address. Otherwise, the key is the peer's address; on a Unix socket, the request has no key.
//
// A load balancer forwards this header from anyone, so it must accept traffic only from the CDN.
func ByIPHeader(name string, trusted ...netip.Prefix) KeyFunc {
	name = http.CanonicalHeaderKey(name)
	return byForwardedIP(trusted, func(h http.Header) []string {
		values := h[name]
		if len(values) != 1 || strings.Contains(values[0], ",") {
			return nil
		}
		return values
	})
}

func byForwardedIP(trusted []netip.Prefix, hops func(http.Header) []string) KeyFunc {
	proxies := clientip.Proxies(trusted)
	if !proxies.IsValid() {
		panic("rlhttp: invalid trusted proxy prefix")
	}
	return func(r *http.Request) string {
		_, onUnixSocket := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
		return proxies.CallerKey(r.RemoteAddr, onUnixSocket, hops(r.Header))
	}
}
