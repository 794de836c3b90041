package httpapi

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/security/certs"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// crowd is a listener whose connections come from one address, until one of them is rejected.
type crowd struct {
	net.Listener
	isRefused bool
}

type crowdConn struct {
	net.Conn
	of *crowd
}

func (c *crowd) Accept() (net.Conn, error) {
	if c.isRefused {
		c.isRefused = false
		return nil, net.ErrClosed
	}
	return crowdConn{of: c}, nil
}

func (c crowdConn) RemoteAddr() net.Addr { return c.of.Addr() }
func (c crowdConn) Close() error         { c.of.isRefused = true; return nil }

func TestOnlyAnIdleStreamMakesRoomEvenWhileTLSMigrates(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, func(c *Config) { c.RequestTimeout = time.Minute })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testutil.Must(t, err)
	limit := fairshare.LimitConns(nil, slog.New(slog.DiscardHandler))
	server := NewServer(node.handler, slog.New(slog.DiscardHandler))
	server.Calls, node.addr = node.handler, l.Addr().String()
	go server.Serve(certs.Listen(limit(l), nil, true))
	t.Cleanup(server.Close)

	gate, busy := node.gate(), node.openCalls(t, "Accept: */*")
	busy.write(callFrame(1, wire.CallBatch, takeBatch))
	<-gate
	idle := node.openCalls(t, "Accept: */*")
	others := limit(&crowd{Listener: l})
	testutil.Eventually(t, "a stream is displaced", func() bool {
		for err := error(nil); err == nil; {
			_, err = others.Accept()
		}
		return server.upgradedConns.Load() < 2
	})
	gate <- struct{}{}
	busy.want(1, "")
	idle.wantClosed()
}
