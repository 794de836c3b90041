package rlgrpc

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/rlstore/rlstore/internal/middleware"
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

// ByMetadata charges the value of a metadata key, for example a customer id that your gateway has set.
// A call has no key if it does not have the metadata key exactly once.
//
// Operators can see keys, so pass credentials, such as authorization or x-api-key, through [Hashed]. Otherwise, calls
// that have them fail with Internal. ByMetadata panics for x-forwarded-for, which callers can forge; use [ByIP].
func ByMetadata(name string) KeyFunc {
	if clientip.IsHopList(name) {
		panic("rlgrpc: callers can forge " + name + ", so it can't be a key; " + useByIP)
	}
	if keyhash.IsSecretHeader(name) {
		return metadataName(name).secret
	}
	return metadataName(name).value
}

const useByIP = `pass your proxies' network, as in rlgrpc.WithKey(rlgrpc.ByIP(netip.MustParsePrefix("10.0.0.0/8")))`

var (
	errUntrustedProxy = errors.New("the call has x-forwarded-for from a proxy that isn't trusted, so all of that " +
		"proxy's users would share one bucket; " + useByIP)
	errRawSecret = errors.New("the key would be a secret, which the cluster would store and show to operators; " +
		"write rlgrpc.Hashed(rlgrpc.ByMetadata(name))")
)

type metadataName string

func (name metadataName) value(ctx context.Context, _ string) string {
	v := metadata.ValueFromIncomingContext(ctx, string(name))
	if len(v) != 1 {
		return ""
	}
	return v[0]
}

// secret is a method of its own so that [Interceptor.checkKey] can recognize it.
func (name metadataName) secret(ctx context.Context, method string) string {
	return name.value(ctx, method)
}

// checkKey returns an error if the key that f has found for a call must not be used.
func (i *Interceptor) checkKey(ctx context.Context, f KeyFunc) error {
	if middleware.IsSameMethod(f, metadataName("").secret) {
		return errRawSecret
	}
	p, ok := peer.FromContext(ctx)
	if !i.hasDefaultKey || !ok || p.Addr == nil {
		return nil
	}
	if middleware.IsInternalProxy(p.Addr.String(), metadata.ValueFromIncomingContext(ctx, "x-forwarded-for")) {
		return errUntrustedProxy
	}
	return nil
}

// Hashed keeps secret keys out of the cluster. It charges the first 32 hex digits of a key's SHA-256.
func Hashed(f KeyFunc) KeyFunc {
	return func(ctx context.Context, method string) string { return keyhash.Of(f(ctx, method)) }
}
