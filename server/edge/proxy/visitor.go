package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlstore/rlstore/internal/util/clientip"
)

// trust says whose X-Forwarded-For counts. Peers on a Unix socket are always trusted.
type trust struct {
	proxies clientip.Proxies
	isNone  bool // the user has said that there are none
}

func parseTrust(list []string) (trust, error) {
	t := trust{isNone: len(list) == 1 && list[0] == "none"}
	if t.isNone {
		return t, nil
	}
	for _, text := range list {
		text = strings.TrimSpace(text)
		network, err := netip.ParsePrefix(text)
		if ip, notIP := netip.ParseAddr(text); notIP == nil {
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return t, fmt.Errorf("--proxy-trust: %q is not a network; list some like 10.0.0.0/8, or only none", text)
		}
		if network.Bits() == 0 {
			return t, fmt.Errorf("--proxy-trust: %s would let anyone forge an address; list only your proxies", text)
		}
		t.proxies = append(t.proxies, network)
	}
	return t, nil
}

// covers reports whether a peer is a trusted proxy. A peer on a Unix socket has no valid address.
func (t trust) covers(peer netip.Addr) bool { return !peer.IsValid() || t.proxies.Contains(peer) }

type visitor struct {
	address  netip.Addr
	viaProxy bool // a trusted one
}

var (
	errNoHeader = errors.New("a proxy that rlstore edge trusts sent no address in X-Forwarded-For. Make it send one " +
		"(in nginx: proxy_set_header X-Forwarded-For $remote_addr;), or remove it from --proxy-trust if it is no proxy")
	errNoTrust = errors.New("a private address that rlstore edge doesn't trust sent X-Forwarded-For. " +
		"List your proxies' networks in --proxy-trust, or set --proxy-trust none to ignore the header")
)

// visitorOf fails rather than guess, because a wrong guess would put all visitors into one bucket or let them choose
// their own. With an error, it returns the peer.
func (t trust) visitorOf(r *http.Request) (visitor, error) {
	peer, forwardedFor := clientip.Parse(r.RemoteAddr), r.Header["X-Forwarded-For"]
	address, isForwarded := t.proxies.Caller(r.RemoteAddr, !peer.IsValid(), forwardedFor)
	switch {
	case isForwarded:
	case t.covers(peer):
		return visitor{peer, true}, errNoHeader
	case !t.isNone && forwardedFor != nil && clientip.IsPrivate(peer):
		return visitor{peer, false}, errNoTrust
	}
	return visitor{address, isForwarded}, nil
}
