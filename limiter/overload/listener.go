package overload

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/internal/util/clientip"
)

const (
	// A port closes nothing unless it has had a crowd of connections within crowdedFor. Fewer callers get their
	// answers in time, even if each request has a new connection.
	crowd      = 256
	crowdedFor = 10 * time.Second
	// When callers give up, the port fills up to a crowd again, with refillRate connections a second. If it took them at
	// once, it would keep serving those who have left while they waited in the kernel's queue.
	refillRate = 100
	// An address with fewer connections always gets in. Probes, scrapes, operators and Go clients need no more.
	manyConns = 8
	// Each other address may still open spareRate connections a second, after a first spareBurst. That is enough for
	// the health checks of a load balancer.
	spareRate  = 5
	spareBurst = 20
)

// Protect returns a listener that closes surplus connections in an overload, before it reads from them. Wrap it in TLS
// afterwards.
//
// Each listener counts only its own connections, so a balancer that fills the Redis port can still check the HTTP port.
func (m *Monitor) Protect(l net.Listener) net.Listener {
	return &listener{
		Listener: l, monitor: m, refill: rate.NewLimiter(refillRate, refillRate), callers: map[netip.Addr]*caller{},
	}
}

type listener struct {
	net.Listener
	monitor *Monitor
	refill  *rate.Limiter

	mu        sync.Mutex
	conns     int
	crowdedAt time.Time // when a new connection last found a crowd
	callers   map[netip.Addr]*caller
}

// caller is an address with open connections.
type caller struct {
	conns int
	spare *rate.Limiter
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		socket, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		addr := clientip.Parse(socket.RemoteAddr().String())
		if l.admit(addr) {
			return &conn{Conn: socket, monitor: l.monitor, release: sync.OnceFunc(func() { l.release(addr) })}, nil
		}
		socket.Close()
		l.monitor.shed.Inc()
		l.monitor.shedLog.Do(func() {
			l.monitor.logger.Warn("overloaded: closing new connections from addresses that have many; "+advice,
				"client", addr.String())
		})
	}
}

// admit counts a connection from addr, unless it must be closed.
func (l *listener) admit(addr netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.callers[addr]
	if c == nil {
		c = &caller{spare: rate.NewLimiter(spareRate, spareBurst)}
		l.callers[addr] = c
	}
	if l.conns >= crowd {
		l.crowdedAt = time.Now()
	}
	if l.isSurplus(c) {
		return false
	}
	c.conns++
	l.conns++
	return true
}

// isSurplus decides about the next connection of c.
func (l *listener) isSurplus(c *caller) bool {
	switch {
	case c.conns < manyConns, time.Since(l.crowdedAt) > crowdedFor, !l.monitor.isOverloaded():
		return false
	case l.conns < crowd && l.refill.Allow():
		return false
	}
	return !c.spare.Allow()
}

func (l *listener) release(addr netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.callers[addr]
	c.conns--
	l.conns--
	if c.conns == 0 {
		delete(l.callers, addr)
	}
}

type conn struct {
	net.Conn
	monitor *Monitor
	release func()
}

func (c *conn) Read(p []byte) (int, error) {
	c.monitor.wake()
	return c.Conn.Read(p)
}

// NetConn returns the underlying connection, as that of TLS does.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Close() error {
	c.release()
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver an early response before it closes the connection.
func (c *conn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}
