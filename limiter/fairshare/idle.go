package fairshare

import (
	"context"
	"net"
	"net/http"
	"time"
)

// The states of a connection. A positive one is the uptime at which it became idle.
const (
	busy   = 0
	closed = -1 // or about to be; this is final
)

// SetIdle records whether conn is between requests, so that it may be closed to admit another. A connection is busy at
// first, and again whenever it reads a byte. Call SetIdle(conn, false) before each request all the same, because
// that may come from a buffer.
//
// SetIdle takes no lock. It sees through TLS, and does nothing unless conn is from a listener of [LimitConns].
func SetIdle(conn net.Conn, idle bool) {
	switch c := conn.(type) {
	case interface{ NetConn() net.Conn }:
		SetIdle(c.NetConn(), idle)
	case *limitedConn:
		if idle {
			c.state.CompareAndSwap(busy, int64(c.limit.uptime()))
		} else {
			c.markBusy()
		}
	}
}

// markBusy reports false if it comes too late, because the connection was displaced.
func (c *limitedConn) markBusy() bool {
	if since := c.state.Load(); since > 0 {
		c.state.CompareAndSwap(since, busy)
	}
	return c.state.Load() != closed
}

// Read drops a request that arrives while its connection is being displaced, because it could get no response.
func (c *limitedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && !c.markBusy() {
		return 0, net.ErrClosed
	}
	return n, err
}

// uptime is always positive.
func (l *connLimit) uptime() time.Duration { return time.Since(l.start) + 1 }

// connKey finds the connection in the context of a request.
type connKey struct{}

// TrackIdle makes s call [SetIdle] until a connection is hijacked. Set its Handler and ConnContext first.
func TrackIdle(s *http.Server) {
	handler, connContext := s.Handler, s.ConnContext
	s.ConnState = func(c net.Conn, state http.ConnState) { SetIdle(c, state == http.StateIdle) }
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(connContext(ctx, c), connKey{}, c)
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		SetIdle(r.Context().Value(connKey{}).(net.Conn), false) // ConnState misses pipelined requests
		handler.ServeHTTP(w, r)
	})
}
