package fairshare

import (
	"log/slog"
	"net"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
)

// fakeListener accepts a connection from each address sent to it.
type fakeListener chan string

type fakeConn struct {
	net.Conn
	address string
}

func (c *fakeConn) RemoteAddr() net.Addr { return c }
func (c *fakeConn) Network() string      { return "tcp" }
func (c *fakeConn) String() string       { return c.address }
func (c *fakeConn) Close() error         { return nil }

func (l fakeListener) Accept() (net.Conn, error) { return &fakeConn{address: <-l}, nil }
func (fakeListener) Addr() net.Addr              { return nil }
func (fakeListener) Close() error                { return nil }

func TestOneAddressCannotUseUpAllConnections(t *testing.T) {
	next := make(fakeListener, 10)
	registry := prometheus.NewRegistry()
	l := LimitConns(registry, slog.New(slog.DiscardHandler))(next).(*limitedListener)
	l.share.Total = 10
	accept := func(want string, addresses ...string) net.Conn {
		t.Helper()
		for _, a := range addresses {
			next <- a
		}
		c, _ := l.Accept()
		if got := c.RemoteAddr().String(); got != want {
			t.Errorf("accepted a connection from %s, want %s", got, want)
		}
		return c
	}
	first := accept("192.0.2.1:1", "192.0.2.1:1")
	for range 4 {
		accept("192.0.2.1:1", "192.0.2.1:1")
	}
	accept("192.0.2.2:1", "192.0.2.1:2", "192.0.2.1:3", "192.0.2.2:1")
	if n := promtest.ToFloat64(l.refused); n != 2 {
		t.Errorf("%v connections count as refused, want 2", n)
	}
	first.Close()
	first.Close() // counts only once
	if n := l.share.Used(); n != 5 {
		t.Errorf("%d connections are open, want 5", n)
	}
}
