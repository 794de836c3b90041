package httpapi

import (
	"net"
	"sync"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
)

// A node counts the connections of each caller, and the memory for their requests in flight.
const (
	// maxRequestBytes limits the memory for requests in flight.
	maxRequestBytes = 256 << 20
	// requestBytes is the memory for a request with a small body. So a node has at most 4096 requests
	// in flight, more than it can answer in time.
	requestBytes = 64 << 10
	// bodyFactor is how much memory a larger body needs: for itself, decoded, encoded for the log, and
	// for the response.
	bodyFactor = 4

	// maxConns limits the connections. Each needs about 20 KiB, or 50 KiB with TLS.
	maxConns = 16 << 10
)

// quota is a [fair.Share] for concurrent use.
type quota struct {
	mu    sync.Mutex
	share fair.Share
}

func newQuota(total int) *quota { return &quota{share: fair.Share{Total: total}} }

func (q *quota) take(caller uint64, n int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.share.Take(caller, n)
}

func (q *quota) giveBack(caller uint64, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.share.Add(caller, -n)
}

// used returns what all callers hold together.
func (q *quota) used() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.share.Used()
}

// LimitConns returns a wrapper for listeners that share one limit. They close a new connection if its client
// address has as many as are still free.
func LimitConns(r prometheus.Registerer) func(net.Listener) net.Listener {
	total := maxConns
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		total = int(min(uint64(files.Cur)/2, maxConns)) // the log and the other nodes need files, too
	}
	closed := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "rlstore_http_connections_refused_total",
		Help: "Connections closed at once, because their address had too many. Any increase means a greedy caller.",
	})
	r.MustRegister(closed)
	conns := newQuota(total)
	return func(l net.Listener) net.Listener { return &limitedListener{l, conns, closed} }
}

type limitedListener struct {
	net.Listener
	conns   *quota
	refused prometheus.Counter
}

// Accept implements [net.Listener].
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if caller := api.Hash(api.ClientKey(api.ParseIP(c.RemoteAddr().String()))); l.conns.take(caller, 1) {
			return &limitedConn{Conn: c, closed: sync.OnceFunc(func() { l.conns.giveBack(caller, 1) })}, nil
		}
		c.Close()
		l.refused.Inc()
	}
}

type limitedConn struct {
	net.Conn
	closed func()
}

// Close implements [net.Conn].
func (c *limitedConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver an early response before it closes the connection.
func (c *limitedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}
