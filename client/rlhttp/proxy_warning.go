package rlhttp

import (
	"log/slog"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/internal/util/clientip"
)

// istioSidecar is the sidecar's IPv6 source address. Unlike 127.0.0.6, it isn't a loopback address.
var istioSidecar = netip.MustParseAddr("::6")

// warnIfKeyedByProxy logs once per middleware. It bypasses [OnError], because the request hasn't failed.
func (c *config) warnIfKeyedByProxy(r *http.Request, policy, key string) {
	if c.warnedOfProxy.Load() || !isKeyedByProxy(r, key) {
		return
	}
	if c.warnedOfProxy.CompareAndSwap(false, true) {
		slog.Warn("rlstore: requests with X-Forwarded-For are keyed by a proxy's address, so its users share one "+
			"bucket; pass the proxy's network to rlhttp.ByIP (see docs/client-ip.md)", "policy", policy, "key", key)
	}
}

// isKeyedByProxy reports whether key is a private or loopback peer that has forwarded the request for another address.
func isKeyedByProxy(r *http.Request, key string) bool {
	forwardedFor := r.Header.Values("X-Forwarded-For")
	start, _, _ := strings.Cut(key, ":") // an IPv4 address, or the first group of an IPv6 network
	if len(forwardedFor) == 0 || !strings.Contains(r.RemoteAddr, start) {
		return false // without parsing, which allocates
	}
	peer := clientip.Parse(r.RemoteAddr)
	isInternal := peer.IsPrivate() || peer.IsLoopback() || peer == istioSidecar
	if !isInternal {
		return false
	}
	for hop := range strings.SplitSeq(strings.Join(forwardedFor, ","), ",") {
		if clientip.Parse(strings.TrimSpace(hop)) == peer { // a real-IP middleware has replaced RemoteAddr
			return false
		}
	}
	return key == clientip.Key(peer)
}
