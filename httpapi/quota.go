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
	// bodyFactor is the memory per byte of a larger body: the raw body, its decoded form, the log
	// entry and the response.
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

// LimitConns returns a function that wraps listeners so that they share one connection limit. A new
// connection is closed if its address already holds as many connections as remain free.
func LimitConns(r prometheus.Registerer) func(net.Listener) net.Listener {
	total := maxConns
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		total = int(min(uint64(files.Cur)/2, maxConns)) // the log and the other nodes need files, too
	}
	refused := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "rlstore_http_connections_refused_total",
		Help: "Connections closed at once, because their address had too many. Any increase means a greedy caller.",
	})
	r.MustRegister(refused)
	conns := newQuota(total)
	return func(l net.Listener) net.Listener { return &limitedListener{l, conns, refused} }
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
		caller := api.Hash(api.ClientKey(api.ParseIP(c.RemoteAddr().String())))
		if l.conns.take(caller, 1) {
			return &limitedConn{Conn: c, release: sync.OnceFunc(func() { l.conns.giveBack(caller, 1) })}, nil
		}
		c.Close()
		l.refused.Inc()
	}
}

type limitedConn struct {
	net.Conn
	release func()
}

// Close implements [net.Conn].
func (c *limitedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}

// CloseWrite lets net/http deliver an early response before it closes the connection.
func (c *limitedConn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return nil
}
