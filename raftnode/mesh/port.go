package mesh

import (
	"context"
	"log/slog"
	"maps"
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

// KeepAlive notices within 11 s that the machine behind an idle connection is gone. Use it for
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
	OnDisconnect func(ctx context.Context, memberID string)
	Logger       *slog.Logger
}

// Port is a node's TCP port for other nodes. See the package comment.
type Port struct {
	cfg      Config
	handlers Handlers // fixed once started

	ctx              context.Context // ends with Close
	cancel           context.CancelFunc
	warnings         *rate.Limiter
	handshakeTimeout time.Duration // shorter in tests
	pingTimeout      time.Duration // shorter in tests

	tasks sync.WaitGroup // start a task only from another task, or under mu while the port is open

	mu            sync.Mutex   // guards the rest
	handshakes    []*handshake // oldest first
	groups        map[uint32]*streamLayer
	conns         map[connKey]*callConn
	foreignNode   string // see RecentForeignNode
	foreignNodeAt time.Time
}

// New returns a port that can call other nodes. It accepts no connections until Start.
func New(cfg Config) *Port {
	ctx, cancel := context.WithCancel(context.Background())
	return &Port{
		cfg: cfg, ctx: ctx, cancel: cancel,
		warnings:         rate.NewLimiter(rate.Every(time.Second), 5),
		handshakeTimeout: handshakeTimeout,
		pingTimeout:      pingTimeout,
		handlers:         Handlers{},
		groups:           map[uint32]*streamLayer{},
		conns:            map[connKey]*callConn{},
	}
}

// Start begins to accept connections, and to answer calls with the given handlers.
func (p *Port) Start(all ...Handlers) {
	for _, handlers := range all {
		maps.Copy(p.handlers, handlers)
	}
	p.spawn(p.accept)
}

// Close closes the listener and every connection. It cancels the handlers' contexts and waits for the
// handlers to return.
func (p *Port) Close() error {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	err := p.cfg.Listener.Close()
	p.tasks.Wait()
	return err
}

// spawn runs f in a goroutine that Close waits for, unless the port is already closed.
func (p *Port) spawn(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() == nil {
		p.tasks.Go(f)
	}
}

// closeWith returns a connection that is closed when ctx ends, if not earlier.
func closeWith(ctx context.Context, c net.Conn) net.Conn {
	return &boundConn{c, context.AfterFunc(ctx, func() { c.Close() })}
}

type boundConn struct {
	net.Conn
	unbind func() bool
}

func (c *boundConn) Close() error {
	c.unbind()
	return c.Conn.Close()
}
