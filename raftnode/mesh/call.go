package mesh

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

var (
	// ErrNotSent means that the call did not reach a handler.
	ErrNotSent = errors.New("not sent")
	// ErrNoReply means that the handler may have run, or may still run.
	ErrNoReply = errors.New("no reply")
)

// pingTimeout is how long a peer may be unresponsive while calls wait for it. After that, the peer is pinged and has
// the same amount of time to answer.
const pingTimeout = 3 * time.Second

// Call sends payload to the handler of method on the node at addr, and returns its reply.
// addr comes from [AddrOf]; with a plain host:port, any node may answer. All calls to a
// node share one connection, and those made at the same time share a write.
//
// The error is an *api.Problem from the handler or an overloaded peer, or it wraps
// ErrNotSent or ErrNoReply together with the cause, such as ctx's error.
func (p *Port) Call(ctx context.Context, addr string, method uint8, payload []byte) ([]byte, error) {
	return p.call(ctx, connKey{addr: addr}, method, payload)
}

// CallUrgent is Call over a second connection, for short messages that must not wait behind
// forwarded batches.
func (p *Port) CallUrgent(ctx context.Context, addr string, method uint8, payload []byte) ([]byte, error) {
	return p.call(ctx, connKey{addr: addr, use: forUrgentCalls}, method, payload)
}

const (
	// checkBytes is more than fits into a packet of 1,500 bytes. The first check of a connection exceeds a jumbo frame.
	checkBytes, firstCheckBytes = 2 << 10, 10 << 10
	// checkConnLife is how long a firewall for new connections may go unnoticed. An election can need new ones.
	checkConnLife = time.Minute
)

// Check returns an error if the network would keep a large [Port.Call] from a node. It opens the connection for
// calls, unless that is open, and then exchanges a large ping.
//
// That ping has a connection of its own. So it never waits behind calls, and if it is lost, small calls still work.
func (p *Port) Check(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*p.pingTimeout)
	defer cancel()
	c, err := p.connTo(ctx, connKey{addr: addr})
	if err == nil && c.out == nil {
		err = c.err
	}
	if err == nil {
		err = p.pingLarge(ctx, connKey{addr: addr, use: forChecks})
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNoReply):
		return errors.New("large packets get no answer")
	}
	return fmt.Errorf("a new connection failed: %w", Cause(err))
}

func (p *Port) pingLarge(ctx context.Context, key connKey) error {
	began := time.Now()
	c, err := p.connTo(ctx, key)
	if err != nil {
		return err
	} else if c.out == nil {
		return c.err
	}
	size := checkBytes
	if !c.dialed.Before(began) {
		size = firstCheckBytes
	}
	_, err = p.call(ctx, key, methodPing, make([]byte, size))
	if time.Since(c.dialed) > checkConnLife {
		c.closeIfIdle()
	}
	return err
}

func (p *Port) call(ctx context.Context, key connKey, method uint8, payload []byte) ([]byte, error) {
	fail := func(kind, cause error) ([]byte, error) {
		return nil, fmt.Errorf("call to the node at %s: %w: %w", key.addr, kind, cause)
	}
	if len(payload) > maxPayload {
		return nil, api.NewProblem(api.PayloadTooLarge, "a call to another node is %d bytes; the limit is %d",
			len(payload), maxPayload)
	}
	if err := ctx.Err(); err != nil {
		return fail(ErrNotSent, err)
	}
	c, err := p.connTo(ctx, key)
	if err != nil {
		return fail(ErrNotSent, err)
	}
	reply := make(chan frame, 1)
	id, err := c.start(method, payload, reply)
	if err != nil {
		return fail(ErrNotSent, err)
	}
	select {
	case f, ok := <-reply:
		if !ok {
			return fail(ErrNoReply, c.err)
		}
		b, err := f.result()
		if errors.Is(err, errUnreadable) {
			return fail(ErrNoReply, err)
		}
		return b, err
	case <-ctx.Done():
		c.removeCall(id)
		c.out.send(frame{id: id, method: methodCancel})
		return fail(ErrNoReply, ctx.Err())
	}
}

// connUse says which of the connections to a peer is meant.
type connUse int

const (
	forCalls connUse = iota
	forUrgentCalls
	forChecks
)

// connKey identifies a connection to a peer.
type connKey struct {
	addr string
	use  connUse
	// self is this node's identity in the handshake. After the node has joined a cluster,
	// its calls need a new connection: on the old one, the peer believes that the node is
	// not in a cluster.
	self Identity
}

// callConn is the calling side of a connection.
type callConn struct {
	ready  chan struct{} // closed when connected or failed
	out    *frameWriter  // nil if the dial has failed
	dialed time.Time     // when the dial began

	mu     sync.Mutex
	err    error    // why the connection ended; set once
	conn   net.Conn // nil until connected
	lastID uint64
	calls  map[uint64]chan frame // calls without a reply yet, by id; closed if the connection ends
}

// connTo returns the connection for key. If there is none, it connects.
func (p *Port) connTo(ctx context.Context, key connKey) (*callConn, error) {
	key.self = p.cfg.Self()
	p.mu.Lock()
	c := p.conns[key]
	if c == nil && p.ctx.Err() == nil {
		c = &callConn{ready: make(chan struct{}), dialed: time.Now(), calls: map[uint64]chan frame{}}
		p.conns[key] = c
		p.tasks.Go(func() { p.runConn(c, key) })
	}
	p.mu.Unlock()
	if c == nil {
		return nil, net.ErrClosed
	}
	select {
	case <-c.ready:
		return c, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// runConn dials, then reads replies until the connection ends.
func (p *Port) runConn(c *callConn, key connKey) {
	forget := func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, key)
		// Urgent calls never pause, so they notice an outage. After one, TCP may hold back the other connection for many seconds.
		if other := p.conns[connKey{addr: key.addr, self: key.self}]; other != nil && key.use == forUrgentCalls {
			other.closeIfIdle()
		}
	}
	conn, err := p.dial(p.ctx, key.addr, hello{protocol: protocolCalls, From: key.self})
	if err != nil {
		forget()
		c.err = err
		close(c.ready)
		return
	}
	done := make(chan struct{})
	c.mu.Lock()
	c.conn, c.out = conn, newFrameWriter(conn)
	c.mu.Unlock()
	p.tasks.Go(func() { c.out.run(done) })
	close(c.ready)
	err = c.readReplies(conn, p.pingTimeout)
	forget()
	close(done)
	conn.Close()

	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	for _, reply := range c.calls {
		close(reply)
	}
}

// start sends a call. Its reply will come through the channel.
func (c *callConn) start(method uint8, payload []byte, reply chan frame) (id uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	if !c.out.send(frame{id: c.lastID + 1, method: method, payload: payload}) {
		return 0, errors.New("too many calls to this node are waiting")
	}
	c.lastID++
	c.calls[c.lastID] = reply
	return c.lastID, nil
}

// removeCall forgets a call and returns its reply channel, or nil if the caller has given up.
func (c *callConn) removeCall(id uint64) chan frame {
	c.mu.Lock()
	defer c.mu.Unlock()
	reply := c.calls[id]
	delete(c.calls, id)
	return reply
}

func (c *callConn) closeIfIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil && len(c.calls) == 0 {
		c.err = net.ErrClosed // so that a new call is not sent
		go c.conn.Close()     // TLS may wait to say goodbye
	}
}

func (c *callConn) busy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls) > 0
}

// readReplies delivers replies to their callers until the connection fails or the peer ignores a ping.
func (c *callConn) readReplies(conn net.Conn, timeout time.Duration) error {
	r := bufio.NewReaderSize(conn, 64<<10)
	pinged := false
	for {
		conn.SetReadDeadline(time.Now().Add(timeout))
		if _, err := r.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			if pinged {
				return fmt.Errorf("the node sent nothing for %v and did not answer a ping", 2*timeout)
			}
			pinged = c.busy()
			if pinged {
				c.out.send(frame{method: methodPing})
			}
			continue
		}
		pinged = false
		conn.SetReadDeadline(time.Now().Add(frameTimeout))
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		if reply := c.removeCall(f.id); reply != nil {
			reply <- f
		}
	}
}

// problemFrame is a problem in a reply. It adds RetryAfter, which a problem's own JSON leaves out.
type problemFrame struct {
	*api.Problem
	RetryAfterNS int64 `json:"retry_after_ns,omitempty"`
}

var errUnreadable = errors.New("the reply cannot be read")

// result decodes a reply.
func (f frame) result() ([]byte, error) {
	switch f.status {
	case replyOK:
		return f.payload, nil
	case replyOverloaded:
		return nil, api.NewProblem(api.Overloaded, "the other node has too many calls in progress")
	case replyProblem:
		p := problemFrame{Problem: new(api.Problem)}
		// Without an outcome, a problem doesn't say whether the call had an effect.
		if json.Unmarshal(f.payload, &p) == nil && (p.Outcome == api.NotApplied || p.Outcome == api.Unknown) {
			p.RetryAfter = time.Duration(p.RetryAfterNS)
			return nil, p.Problem
		}
	}
	return nil, errUnreadable
}
