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
// such as API keys through [Hashed].
func ByHeader(name string) KeyFunc {
	return func(r *http.Request) string {
		v := r.Header.Values(name)
		if len(v) != 1 {
			return ""
		}
		return strings.TrimSpace(v[0])
	}
}

// Hashed keeps secret keys out of the store. It replaces each key with the first 32 hex digits of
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
	proxies := clientip.Proxies(trusted)
	if !proxies.IsValid() {
		panic("rlhttp: invalid trusted proxy prefix")
	}
	return func(r *http.Request) string {
		_, onUnixSocket := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
		return proxies.CallerKey(r.RemoteAddr, onUnixSocket, r.Header.Values("X-Forwarded-For"))
	}
}
