package mesh

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// handshakeTimeout bounds a handshake, on both sides.
	handshakeTimeout = 3 * time.Second
	// maxHandshakes is how many accepted connections may be in their handshake at once. Beyond that, the
	// port closes the oldest connection of the busiest address, so silent connections can't lock nodes
	// out.
	maxHandshakes = 256
)

// KeepAlive notices within 11 s that the machine behind an idle connection is gone. It is for
// [Config.Listener].
var KeepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}

// Config configures a [Port].
type Config struct {
	Listener  net.Listener // the port closes it
	Advertise string       // the address at which other nodes reach Listener
	// Self describes this node. It runs at each handshake and each call, so it
	// must be cheap. The cluster id may change from "" to an id while the port is open.
	Self func() Identity
	// Dial connects to another node's address, as DialTCP does.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// OnDisconnect runs after a connection for calls from another node has ended. Its ctx
	// ends when the port closes.
	OnDisconnect func(ctx context.Context, nodeID string)
	Logger       *slog.Logger
}

// Port is a node's TCP port for other nodes. See the package comment.
type Port struct {
	cfg      Config
	handlers [numMethods]Handler // fixed once started

	ctx              context.Context // ends with Close
	cancel           context.CancelFunc
	warnings         *rate.Limiter
	handshakeTimeout time.Duration // shorter in tests
	pingTimeout      time.Duration // shorter in tests

	tasks sync.WaitGroup // tasks start under mu, and only while the port is open

	mu         sync.Mutex // guards the rest
	closed     bool
	conns      map[*conn]struct{} // all open connections
	handshakes []*conn            // accepted connections in their handshake, oldest first
	groups     map[uint32]*group
	clients    map[clientKey]*client
}

// New returns a port that can call other nodes. It accepts no connections until Start.
func New(cfg Config) *Port {
	ctx, cancel := context.WithCancel(context.Background())
	return &Port{
		cfg: cfg, ctx: ctx, cancel: cancel,
		warnings:         rate.NewLimiter(rate.Every(time.Second), 5),
		handshakeTimeout: handshakeTimeout,
		pingTimeout:      pingTimeout,
		conns:            map[*conn]struct{}{},
		groups:           map[uint32]*group{},
		clients:          map[clientKey]*client{},
	}
}

// Start begins to accept connections, and to answer calls with the given handlers.
func (p *Port) Start(all ...Handlers) {
	for _, handlers := range all {
		for method, h := range handlers {
			p.handle(method, h)
		}
	}
	p.spawn(p.accept)
}

// Close closes the listener and every connection. It cancels the handlers' contexts and waits for the
// handlers to return.
func (p *Port) Close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	p.mu.Unlock()

	p.cancel()
	err := p.cfg.Listener.Close()
	p.closeConns(func(*conn) bool { return true })
	p.tasks.Wait()
	return err
}

// spawn runs f in a goroutine that Close waits for, unless the port is already closed.
func (p *Port) spawn(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.tasks.Go(f)
	}
}

// conn is an open connection. Its port forgets it when it is closed.
type conn struct {
	net.Conn
	port  *Port
	group *group // nil if it is for calls; guarded by port.mu
	from  string // see clientip.Key; only set if the port has accepted it
}

func (c *conn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c)
	c.port.mu.Unlock()
	return c.Conn.Close()
}

// track registers a connection, so that Close closes it. g is its Raft group, nil if it has
// none yet.
func (p *Port) track(nc net.Conn, g *group) (*conn, error) {
	c := &conn{Conn: nc, port: p, group: g}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || g != nil && p.groups[g.id] != g {
		nc.Close()
		return nil, net.ErrClosed
	}
	p.conns[c] = struct{}{}
	return c, nil
}

func (p *Port) closeConns(which func(*conn) bool) {
	p.mu.Lock()
	var list []*conn
	for c := range p.conns {
		if which(c) {
			list = append(list, c)
		}
	}
	p.mu.Unlock()
	for _, c := range list {
		c.Close()
	}
}
