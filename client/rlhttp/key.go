package rlhttp

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// ByHeader uses a header's value as the key, for example a customer id that your gateway has set. A
// request has no key unless it has the header exactly once.
//
// Operators can see keys, so pass a header with credentials, such as Authorization or X-Api-Key, through [Hashed].
// Otherwise, requests that have it fail with status 500. For a header with an IP address, use [ByIP] or [ByIPHeader].
// ByHeader panics for X-Forwarded-For, which callers can forge.
func ByHeader(name string) KeyFunc {
	if clientip.IsHopList(name) {
		panic("rlhttp: callers can forge " + name + ", so it can't be a key; " + useByIP)
	}
	if keyhash.IsSecretHeader(name) {
		return header(name).secret
	}
	return header(name).value
}

const useByIP = `pass your proxies' network, as in rlhttp.WithKey(rlhttp.ByIP(netip.MustParsePrefix("10.0.0.0/8")))`

var (
	errUntrustedProxy = errors.New("the request has X-Forwarded-For from a proxy that isn't trusted, so all of that " +
		"proxy's users would share one bucket; " + useByIP)
	errRawSecret = errors.New("the key would be a secret, which the cluster would store and show to operators; " +
		"write rlhttp.Hashed(rlhttp.ByHeader(name))")
)

type header string

func (name header) value(r *http.Request) string {
	v := r.Header.Values(string(name))
	if len(v) != 1 {
		return ""
	}
	return strings.TrimSpace(v[0])
}

// secret is a method of its own so that [returnsSecret] can recognize it.
func (name header) secret(r *http.Request) string { return name.value(r) }

func returnsSecret(f KeyFunc) bool { return middleware.IsSameMethod(f, header("").secret) }

// Hashed keeps secret keys out of the cluster. It replaces each key with the first 32 hex digits of
// its SHA-256 hash. All spellings of a Bearer or Basic scheme give the same hash.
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
