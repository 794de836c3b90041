package fairshare

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

const (
	// maxConns limits the connections. Each needs about 20 KiB, or 50 KiB with TLS.
	maxConns = 16 << 10
	// minIdle protects connections in regular use, whose next request may be on its way.
	minIdle = 2 * time.Second
	// An address is greedy once it has 1/greedyDivisor of the limit: usually 1,024 connections.
	greedyDivisor = 16
)

// LimitConns returns a function that wraps listeners so that they share one connection limit. If an address already
// holds as many connections as remain free, its next one displaces an idle one (see [SetIdle]), or else is closed.
func LimitConns(r prometheus.Registerer, logger *slog.Logger) func(net.Listener) net.Listener {
	total := min(maxConns, maxOpenFiles()/2) // the log and the other nodes need file descriptors, too
	return newConnLimit(total, newRefusedCounter(r), logger).wrap
}

// MaxVisitorConns is the limit on a reverse proxy's connections. Each needs a second one to the application.
func MaxVisitorConns() int { return min(maxConns, maxOpenFiles()/3) }

// LimitProxyConns is [LimitConns] for a process with a reverse proxy, whose visitors get a separate limit.
// The addresses of proxies in front have no share, because they carry all visitors.
func LimitProxyConns(r prometheus.Registerer, logger *slog.Logger,
	isProxy func(netip.Addr) bool) (callers, visitors func(net.Listener) net.Listener) {
	refused := newRefusedCounter(r)
	forVisitors := newConnLimit(MaxVisitorConns(), refused, logger)
	forVisitors.isProxy = isProxy
	return newConnLimit(min(maxConns, maxOpenFiles()/4), refused, logger).wrap, forVisitors.wrap
}

func newRefusedCounter(r prometheus.Registerer) prometheus.Counter {
	return promauto.With(r).NewCounter(prometheus.CounterOpts{
		Name: "rlstore_http_connections_refused_total",
		Help: "Connections closed immediately because their address had too many. " +
			"Any increase means that a caller exceeded its share.",
	})
}

func newConnLimit(total int, refused prometheus.Counter, logger *slog.Logger) *connLimit {
	limit := &connLimit{logger: logger, refused: refused, start: time.Now(), open: map[*limitedConn]struct{}{}}
	limit.share.Total = total
	limit.rejectionLog.Interval = time.Minute
	limit.displacementLog.Interval = time.Minute
	return limit
}

func (l *connLimit) wrap(listener net.Listener) net.Listener { return &limitedListener{listener, l} }

// callerOf returns whose share a connection counts against.
func (l *connLimit) callerOf(c net.Conn) uint64 {
	address := clientip.Parse(c.RemoteAddr().String())
	if l.isProxy != nil && l.isProxy(address) {
		return rand.Uint64() // a share for this connection alone
	}
	return api.Hash(clientip.Key(address))
}

type connLimit struct {
	start                         time.Time
	isProxy                       func(netip.Addr) bool // may be nil
	refused                       prometheus.Counter
	logger                        *slog.Logger
	rejectionLog, displacementLog rate.Sometimes

	mu       sync.Mutex
	share    fair.Share
	open     map[*limitedConn]struct{} // those that share counts
	idle     []idleConn                // as of listedAt, the longest idle first
	listedAt time.Duration             // an uptime
}

type idleConn struct {
	conn  *limitedConn
	since time.Duration // an uptime
}

// admit counts c, if it fits or can displace a victim. The caller must close the victim.
func (l *connLimit) admit(c *limitedConn) (victim *limitedConn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.share.Fits(c.caller, 1) {
		if victim = l.displaceFor(c.caller); victim == nil {
			return nil, false
		}
	}
	l.share.Add(c.caller, 1)
	l.open[c] = struct{}{}
	return victim, true
}

// displaceFor claims the connection that has been idle longest, or returns nil. A greedy caller gets only its own.
func (l *connLimit) displaceFor(caller uint64) *limitedConn {
	now := l.uptime()
	if now-l.listedAt >= minIdle { // a newer list lacks only connections that haven't been idle long enough
		l.listIdle(now)
	}
	isGreedy := l.share.Held(caller) >= l.share.Total/greedyDivisor
	for _, idle := range l.idle {
		if now-idle.since < minIdle {
			break
		}
		if isGreedy && idle.conn.caller != caller {
			continue
		}
		if idle.conn.state.CompareAndSwap(int64(idle.since), closed) { // fails if it was used or closed meanwhile
			return idle.conn
		}
	}
	return nil
}

func (l *connLimit) listIdle(now time.Duration) {
	l.listedAt = now
	l.idle = nil
	for c := range l.open {
		if since := c.state.Load(); since > 0 {
			l.idle = append(l.idle, idleConn{c, time.Duration(since)})
		}
	}
	slices.SortFunc(l.idle, func(a, b idleConn) int { return cmp.Compare(a.since, b.since) })
}

func (l *connLimit) release(c *limitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.open[c]; ok {
		delete(l.open, c)
		l.share.Add(c.caller, -1)
	}
}

func (l *connLimit) warn(sometimes *rate.Sometimes, message string, c net.Conn) {
	sometimes.Do(func() {
		l.logger.Warn(message+"; give clients smaller pools", "client", c.RemoteAddr().String(), "limit", l.share.Total)
	})
}

type limitedListener struct {
	net.Listener
	*connLimit
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		socket, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &limitedConn{Conn: socket, limit: l.connLimit, caller: l.callerOf(socket)}
		victim, ok := l.admit(c)
		if victim != nil {
			victim.Close()
			l.warn(&l.displacementLog, "too many connections, so idle ones are closed to admit new ones", victim)
		}
		if ok {
			return c, nil
		}
		socket.Close()
		l.refused.Inc()
		l.warn(&l.rejectionLog, "too many connections, so new ones are rejected", socket)
	}
}

type limitedConn struct {
	net.Conn
	limit  *connLimit
	caller uint64
	state  atomic.Int64 // busy, closed, or the uptime at which it became idle
}

func (c *limitedConn) Close() error {
	c.state.Store(closed)
	defer c.limit.release(c)
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver an early response before it closes the connection.
func (c *limitedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return nil
}
