package mesh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/util/lookup"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// AddrOf returns an address for [Port.Call] and Raft streams. If a different node is listening at addr, it
// refuses the connection.
func AddrOf(memberID, addr string) string { return memberID + "@" + addr }

// DialTCP connects to a node on the network.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	const headStart = 300 * time.Millisecond // as in package net
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	d := net.Dialer{KeepAliveConfig: KeepAlive}
	return lookup.Peers.Connect(ctx, host, func(ctx context.Context, ips []string) (net.Conn, error) {
		first, err := lookup.Race(ctx, ips, headStart, func(ctx context.Context, ip string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", net.JoinHostPort(ip, port))
		})
		return first.Conn, err
	})
}

// dial connects to a node and does the dialing side of the handshake. addr comes from
// AddrOf; with a plain host:port, any node may answer. The connection is closed when ctx ends.
func (p *Port) dial(ctx context.Context, addr string, h hello) (net.Conn, error) {
	if i := strings.LastIndexByte(addr, '@'); i >= 0 {
		h.To, addr = addr[:i], addr[i+1:]
	}
	deadline := time.Now().Add(p.handshakeTimeout)
	dialCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	c, err := p.cfg.Dial(dialCtx, addr)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && !dns.IsNotFound && ctx.Err() != context.Canceled {
		p.warn("could not look up a node's name; check this machine's name servers", "error", dns)
	}
	if err != nil {
		return nil, err
	}
	c = closeWith(ctx, c)
	c.SetDeadline(deadline)
	if _, err = c.Write(h.encode()); err == nil {
		err = readAnswer(c)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("handshake with %s: %w", addr, err)
	}
	return c, c.SetDeadline(time.Time{})
}

// probeTimeout is how long to wait for a peer's port to start refusing connections after a disconnect. The
// kernel closes an exiting process's sockets one at a time.
const probeTimeout = 250 * time.Millisecond

// PortRefuses reports whether the machine at addr refuses connections. If the peer is alive, PortRefuses
// connects only once.
func PortRefuses(ctx context.Context, dial func(context.Context, string) (net.Conn, error), addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	refused := false
	err := poll.Until(ctx, 10*time.Millisecond, func() bool {
		conn, err := dial(ctx, addr)
		refused = errors.Is(err, syscall.ECONNREFUSED)
		return refused || err == nil && !closedByPeer(ctx, conn)
	})
	return err == nil && refused
}

// closedByPeer reports whether the other side closes a new connection before ctx ends. A live node
// waits longer than that for a handshake. The kernel may accept a connection for a process that
// is exiting, and then close it at once.
func closedByPeer(ctx context.Context, conn net.Conn) bool {
	conn = closeWith(ctx, conn)
	defer conn.Close()
	_, _ = conn.Read(make([]byte, 1))
	return ctx.Err() == nil
}
