package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/api"
)

const (
	// handshakeTimeout bounds a handshake, on both sides.
	handshakeTimeout = 3 * time.Second
	// maxHandshakes is how many accepted connections may be in their handshake at once. One
	// more closes the oldest from the address that has the most. So connections that never say
	// anything can't keep nodes out.
	maxHandshakes = 256
)

// KeepAlive notices within 11 s that the machine behind an idle connection is gone. It is for
// [Config.Listener].
var KeepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}

// Config configures a [Port].
type Config struct {
	Listener  net.Listener // the port closes it
	Advertise string       // the address at which other nodes reach Listener
	// Identity returns this node's identity. It runs at each handshake and each call, so it
	// must be cheap. The cluster id may change from "" to an id while the port is open.
	Identity func() Identity
	// Dial connects to another node's address, as DialTCP does.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// OnDisconnect runs after a connection for calls from another node has ended. Its ctx
	// ends when the port closes.
	OnDisconnect func(ctx context.Context, nodeID string)
	Logger       *slog.Logger
}

// Port is a node's TCP port for other nodes. See the package's comment.
type Port struct {
	cfg      Config
	handlers [methods]Handler // fixed once started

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

// New returns a port that does nothing until Start. Set its handlers before that.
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

// Start begins to accept connections.
func (p *Port) Start() { p.spawn(p.accept) }

// Close closes the listener and every connection. It ends the contexts of handlers and
// returns after the last one.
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

// spawn runs f in a goroutine that Close waits for. It returns false if the port is
// closed.
func (p *Port) spawn(f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.tasks.Go(f)
	}
	return !p.closed
}

// conn is an open connection. Its port forgets it when it is closed.
type conn struct {
	net.Conn
	port  *Port
	group *group // nil if it is for calls; guarded by port.mu
	from  string // see api.ClientKey; only set if the port has accepted it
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

// warn logs something that anybody on the network can cause, at most once a second.
func (p *Port) warn(msg string, args ...any) {
	if p.warnings.Allow() {
		p.cfg.Logger.Warn(msg, args...)
	}
}

func (p *Port) accept() {
	for p.ctx.Err() == nil {
		nc, err := p.cfg.Listener.Accept()
		if err == nil {
			if c, err := p.track(nc, nil); err == nil {
				p.startHandshake(c)
				p.spawn(func() { p.serve(c) })
			}
		} else if p.ctx.Err() == nil {
			p.warn("cannot accept connections from other nodes", "error", err)
			select { // there may be too many open files for now
			case <-time.After(100 * time.Millisecond):
			case <-p.ctx.Done():
			}
		}
	}
}

func (p *Port) startHandshake(c *conn) {
	c.from = api.ClientKey(api.ParseIP(c.RemoteAddr().String()))
	p.mu.Lock()
	p.handshakes = append(p.handshakes, c)
	var oldest *conn
	if len(p.handshakes) > maxHandshakes {
		i := busiest(p.handshakes)
		oldest = p.handshakes[i]
		p.handshakes = slices.Delete(p.handshakes, i, i+1)
	}
	p.mu.Unlock()
	if oldest != nil {
		p.warn("too many connections have not finished their handshake; closed the oldest of this address", "remote", oldest.RemoteAddr())
		oldest.Close()
	}
}

// busiest returns the index of the first connection from the network that has the most.
func busiest(list []*conn) (at int) {
	count := map[string]int{}
	for _, c := range list {
		count[c.from]++
	}
	for i, c := range list {
		if count[c.from] > count[list[at].from] {
			at = i
		}
	}
	return at
}

func (p *Port) endHandshake(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.handshakes, c); i >= 0 {
		p.handshakes = slices.Delete(p.handshakes, i, i+1)
	}
}

// serve does the handshake of an accepted connection. Then it hands the connection to its
// Raft group, or answers its calls.
func (p *Port) serve(c *conn) {
	h, err := p.welcome(c)
	p.endHandshake(c)
	switch {
	case err != nil:
		c.Close()
	case c.group != nil:
		c.group.offer(c)
	default:
		p.serveCalls(c, h.From)
	}
}

// welcome is the accepting side of the handshake.
func (p *Port) welcome(c *conn) (h hello, err error) {
	c.SetDeadline(time.Now().Add(p.handshakeTimeout))
	remote := slog.String("remote", c.RemoteAddr().String())
	h, err = readHello(c)
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return h, err // a port scan or health check, or startHandshake closed it
	}
	var refused *RefusedError
	if err == nil {
		err = p.admit(c, h)
	}
	switch {
	case errors.As(err, &refused):
		if refused.Retryable {
			p.cfg.Logger.Debug("refused a connection from a node", remote, "peer", printable(h.From.NodeID), "reason", refused.Reason)
		} else {
			p.warn("refused a connection from a node", remote, "peer", printable(h.From.NodeID), "reason", refused.Reason)
		}
		c.Write(refused.answer())
		return h, err
	case err != nil:
		if errors.Is(err, errHTTP) {
			answerHTTP(c)
		}
		p.warn("closed a connection during the handshake", remote, "reason", err)
		return h, err
	}
	if _, err = c.Write(accepted); err != nil {
		return h, err
	}
	return h, c.SetDeadline(time.Time{})
}

// admit returns a *RefusedError if this node must not accept the connection. It sets the
// group of a Raft stream.
func (p *Port) admit(c *conn, h hello) error {
	self := p.cfg.Identity()
	switch {
	case foreign(self, h.From):
		return &RefusedError{Reason: "belongs to another cluster"}
	case self.Format > max(1, h.From.NewestFormat):
		return &RefusedError{Reason: fmt.Sprintf("uses format %d, which needs a newer version of rlstore on this node", self.Format), Retryable: true}
	case h.From.Format > self.NewestFormat:
		return &RefusedError{Reason: fmt.Sprintf("needs a newer version of rlstore for format %d", h.From.Format), Retryable: true}
	case h.To != "" && h.To != self.NodeID:
		return &RefusedError{Reason: fmt.Sprintf("is %s, not %s", self.NodeID, printable(h.To)), Retryable: true}
	case h.protocol == protocolCalls:
		return nil
	case self.ClusterID == "":
		return &RefusedError{Reason: "is not in a cluster yet", Retryable: true}
	case h.From.ClusterID == "":
		return &RefusedError{Reason: "is in a cluster, but the node that connects is not"}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.group = p.groups[h.Group]
	if c.group == nil {
		return &RefusedError{Reason: fmt.Sprintf("does not know shard %d yet", h.Group), Retryable: true}
	}
	return nil
}

// AddrOf returns an address for [Port.Call] and Raft streams. If another node answers at
// addr, it refuses.
func AddrOf(nodeID, addr string) string { return nodeID + "@" + addr }

// DialTCP connects to a node on the network.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: KeepAlive}
	return d.DialContext(ctx, "tcp", addr)
}

// dial connects to a node and does the dialing side of the handshake. addr comes from
// AddrOf; with a plain host:port, any node may answer. g is nil for calls.
func (p *Port) dial(ctx context.Context, addr string, h hello, g *group) (*conn, error) {
	if i := strings.LastIndexByte(addr, '@'); i >= 0 {
		h.To, addr = addr[:i], addr[i+1:]
	}
	ctx, cancel := context.WithTimeout(ctx, p.handshakeTimeout)
	defer cancel()
	nc, err := p.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	c, err := p.track(nc, g)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	c.SetDeadline(deadline)
	if _, err = c.Write(h.encode()); err == nil {
		err = readAnswer(c)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("the node at %s %w", addr, err)
	}
	return c, c.SetDeadline(time.Time{})
}
