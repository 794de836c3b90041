package fairshare

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// port has a limit of 64 connections, so an address with four is greedy.
type port struct {
	net.Listener
	limited *limitedListener
	next    net.Conn
	log     strings.Builder
}

func (p *port) Close() error { return nil }

func (p *port) Accept() (net.Conn, error) {
	c := p.next
	if c == nil {
		return nil, net.ErrClosed
	}
	p.next = nil
	return c, nil
}

func withPort(t *testing.T, test func(*testing.T, *port)) {
	synctest.Test(t, func(t *testing.T) {
		p := &port{}
		p.limited = LimitConns(nil, slog.New(slog.NewTextHandler(&p.log, nil)))(p).(*limitedListener)
		p.limited.share.Total = 64
		test(t, p)
	})
}

// spyConn always has bytes to read, even while it is being closed.
type spyConn struct {
	fakeConn
	closed bool
}

func (c *spyConn) Read(p []byte) (int, error) { return len(p), nil }
func (c *spyConn) Close() error               { c.closed = true; return nil }

func isClosed(c net.Conn) bool { return c.(*limitedConn).Conn.(*spyConn).closed }

// connect returns nil if the connection is rejected.
func (p *port) connect(host int) net.Conn {
	p.next = &spyConn{fakeConn: fakeConn{address: fmt.Sprintf("192.0.2.%d:1", host)}}
	c, _ := p.limited.Accept()
	return c
}

// fill connects one host after another, until one is rejected.
func (p *port) fill() (conns []net.Conn) {
	for c := p.connect(0); c != nil; c = p.connect(len(conns)) {
		conns = append(conns, c)
	}
	return conns
}

func TestTheLongestIdleConnectionIsDisplaced(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		conns := p.fill()
		for _, c := range conns[:10] {
			SetIdle(tls.Server(c, nil), true)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(minIdle - 11*time.Millisecond)
		testutil.Equal(t, "a connection before two seconds", p.connect(100), nil)
		time.Sleep(time.Second)
		for i, c := range conns[:7] {
			testutil.Equal(t, "closed before its turn", isClosed(c), false)
			testutil.Equal(t, "admitted", p.connect(100+i) != nil, true)
			testutil.Equal(t, "closed", isClosed(c), true)
			_, err := c.Read(make([]byte, 1))
			testutil.ErrorIs(t, "a request that arrived too late", err, net.ErrClosed)
		}
		SetIdle(conns[7], false)
		conns[8].Read(make([]byte, 1))
		conns[9].Close()
		testutil.Equal(t, "admitted for the closed one", p.connect(200) != nil, true)
		testutil.Equal(t, "a connection while all are busy", p.connect(201), nil)
		testutil.Equal(t, "open connections", p.limited.share.Used(), len(conns))
		testutil.Contains(t, "the log", p.log.String(), "idle ones are closed", "new ones are rejected")
		testutil.Equal(t, "warnings", strings.Count(p.log.String(), "WARN"), 2)
	})
}

func TestAGreedyAddressDisplacesOnlyItsOwnConnections(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		modest := p.connect(1)
		SetIdle(modest, true)
		time.Sleep(minIdle)
		var own net.Conn
		for c := p.connect(2); c != nil; c = p.connect(2) {
			own = c
		}
		SetIdle(own, true)
		time.Sleep(minIdle)
		testutil.Equal(t, "admitted", p.connect(2) != nil, true)
		testutil.Equal(t, "its own is closed", isClosed(own), true)
		testutil.Equal(t, "the other is closed", isClosed(modest), false)
	})
}

func TestAnHTTPRequestInProgressIsNeverDisplaced(t *testing.T) {
	const quick, slow = "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "GET /slow HTTP/1.1\r\nHost: x\r\n\r\n"
	for name, writes := range map[string][]string{
		"idle":          {quick},
		"waiting":       {quick, slow},
		"pipelined":     {quick + slow},
		"half a header": {quick, "GET / HT"},
	} {
		withPort(t, func(t *testing.T, p *port) {
			s := &http.Server{ConnContext: func(ctx context.Context, _ net.Conn) context.Context { return ctx }}
			s.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/slow" {
					<-t.Context().Done()
				}
			})
			TrackIdle(s)
			client, server := net.Pipe()
			defer client.Close()
			p.next = server
			s.Serve(p.limited) // returns after this connection
			go io.Copy(io.Discard, client)
			for _, text := range writes {
				io.WriteString(client, text)
				synctest.Wait()
			}
			p.fill()
			time.Sleep(minIdle)
			testutil.Equal(t, name+": displaced", p.connect(100) != nil, name == "idle")
		})
	}
}
