package rlgrpc

import (
	"context"
	"net"
	"net/netip"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/rlstore/rlstore/internal/util/clientip"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

// KeyFunc returns the key to charge for a call, or "" if the call has none. ctx carries the call's metadata
// and peer. method is the full name, for example "/package.Service/Method".
type KeyFunc func(ctx context.Context, method string) string

// ByPeer charges the IP address that the call comes from. For IPv6, it charges the /64 network,
// because a caller usually owns all addresses in it. Behind a proxy, this is the proxy's address:
// use [ByIP] there.
func ByPeer(ctx context.Context, _ string) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	return clientip.Key(clientip.Parse(p.Addr.String())) // "" without an IP address, as on a Unix socket
}

// ByIP is like [ByPeer] for a server behind proxies, such as grpc-gateway. Pass their networks. For calls from them,
// it finds the caller in the metadata x-forwarded-for, by the rules of ByIP in package rlhttp: callers can't choose
// their address, unless those networks include them. A peer on a Unix socket always counts as a proxy.
func ByIP(trusted ...netip.Prefix) KeyFunc {
	proxies := clientip.Proxies(trusted)
	if !proxies.IsValid() {
		panic("rlgrpc: invalid trusted proxy prefix")
	}
	return func(ctx context.Context, _ string) string {
		p, ok := peer.FromContext(ctx)
		if !ok || p.Addr == nil {
			return ""
		}
		_, onUnixSocket := p.Addr.(*net.UnixAddr)
		return proxies.CallerKey(p.Addr.String(), onUnixSocket, metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"))
	}
}

// ByMetadata charges the value of a metadata key, for example an API key that has already been verified.
// A call has no key if it does not have the metadata key exactly once.
func ByMetadata(name string) KeyFunc {
	return func(ctx context.Context, _ string) string {
		v := metadata.ValueFromIncomingContext(ctx, name)
		if len(v) != 1 {
			return ""
		}
		return v[0]
	}
}

// Hashed keeps secret keys out of the cluster. It charges the first 32 hex digits of a key's SHA-256.
func Hashed(f KeyFunc) KeyFunc {
	return func(ctx context.Context, method string) string { return keyhash.Of(f(ctx, method)) }
}
