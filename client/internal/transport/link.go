package transport

import (
	"context"
	"errors"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
)

const (
	// idleTimeout is how long unused connections are kept. Nodes close them after two minutes.
	idleTimeout = 90 * time.Second
	// deadAfter is how long a node may send nothing after a question, until its connections are replaced. A firewall
	// may have forgotten them. It exceeds what any call waits, so a node that is only slow loses no answer.
	deadAfter = AttemptTimeout
)

var errDead = errors.New("its connection has been unresponsive for " + deadAfter.String())

// linkState says how a link sends calls.
//
//	state       new calls         next state
//	pooled      use the pool      upgrading, when the node offers a stream
//	upgrading   wait              streaming if the node agrees, pooled if it rejects, overdue if it does neither
//	overdue     use the pool      streaming or pooled, as before
//	streaming   use the stream    pooled, when that takes no more calls
//	retired     get a new link    none. Every other state can lead here
type linkState uint8

const (
	pooled linkState = iota
	upgrading
	overdue
	streaming
	retired
)

func (s linkState) usesPool() bool   { return s == pooled || s == overdue }
func (s linkState) usesStream() bool { return s == upgrading || s == streaming }

// link is the connections to one node. They begin as a pool for HTTP. If the node offers a stream, that replaces them.
//
// The node gets a new link if this one is dead, has been idle, or may lead to the wrong node.
type link struct {
	node     *Node
	ctx      context.Context // its end closes the connections
	close    context.CancelCauseFunc
	redial   redial
	pool     *pool
	usedAt   moment
	requests sync.Map // the open ones: a pointer to the caller's context, and the request's context.CancelFunc

	// mu guards the rest, and the link's streams. The pool asks for the state, so don't call it while mu is held.
	mu            sync.Mutex
	state         linkState
	changed       chan struct{} // closed and replaced when the state changes
	stream        *stream       // not nil exactly while streaming
	hasPooledConn bool          // as far as the last request has shown
}

func (l *link) currentState() linkState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state
}

// become changes the state. If the link has a stream, that begins to drain. l.mu is held.
func (l *link) become(state linkState) {
	if l.stream != nil {
		l.stream.drain()
		l.stream = nil
	}
	l.state = state
	l.hasPooledConn = l.hasPooledConn && state.usesPool()
	close(l.changed)
	l.changed = make(chan struct{})
}

// connections returns the node's link.
func (n *Node) connections() *link {
	for {
		l := n.link.Load()
		switch {
		case l == nil:
			n.addLink()
		case l.usedAt.age() >= idleTimeout: // the process was frozen, or its timer would have done this
			l.retire()
		default:
			l.usedAt.setNow()
			return l
		}
	}
}

func (n *Node) addLink() {
	t := n.transport
	l := &link{node: n, changed: make(chan struct{})}
	isDismissed := func() bool { return !l.currentState().usesPool() }
	l.pool = newPool(func() *http.Client { return t.newConnection(&l.redial) }, isDismissed)
	if n.IsOnly && n.lacksStreams.Load() { // behind an HTTP balancer, one request may hang while the next would not
		l.pool.growTo(1)
	}
	l.ctx, l.close = context.WithCancelCause(t.tasks.Context())
	l.usedAt.setNow()
	if !n.link.CompareAndSwap(nil, l) {
		l.close(nil)
		return
	}
	t.tasks.Go(func() {
		for l.usedAt.age() < idleTimeout && backoff.Sleep(l.ctx, idleTimeout-l.usedAt.age()) == nil {
		}
		l.retire()
	})
}

// retire gives later calls new connections. It closes these once no call waits for them.
func (l *link) retire() {
	if !l.node.link.CompareAndSwap(l, nil) {
		return
	}
	l.mu.Lock()
	l.become(retired)
	l.mu.Unlock()
	l.pool.wake()
	l.closeUselessConns()
	l.node.transport.tasks.Go(func() {
		_ = backoff.Sleep(l.ctx, AttemptTimeout)
		l.close(nil)
	})
}

// HasStream reports whether calls to the node use a stream.
func (n *Node) HasStream() bool {
	l := n.link.Load()
	return l != nil && l.currentState().usesStream()
}

// openStream returns the stream that new calls use, or nil.
func (n *Node) openStream() *stream {
	if !n.transport.ownsHTTP() {
		return nil
	}
	l := n.connections()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stream
}

func (l *link) isConnected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.usesStream() || l.hasPooledConn
}

// Places returns how many batches of a shard can be on their way at once.
func (n *Node) Places() int {
	if !n.transport.ownsHTTP() || n.HasStream() {
		return math.MaxInt
	}
	if l := n.link.Load(); l != nil {
		return l.pool.places()
	}
	return 1
}

// KeepConnected pings the node in the background, if it has no connection, or that would soon be closed as idle.
func (n *Node) KeepConnected() {
	l := n.link.Load()
	isConnected := l != nil && l.isConnected()
	if !n.transport.ownsHTTP() || isConnected && l.usedAt.age() < warmInterval {
		return
	}
	n.transport.tasks.Go(func() { n.pingAtOnce(n.transport.tasks.Context(), 1) })
}

// expectBytes closes the connections unless the node sends something soon. Call it when a question goes out that a node
// answers at once.
func (l *link) expectBytes() {
	t, askedAt := l.node.transport, time.Now()
	t.tasks.Go(func() {
		t.cfg.Freezes.Watch()
		defer t.cfg.Freezes.Unwatch()
		for backoff.Sleep(l.ctx, LateAfter) == nil && l.node.pulse.heardAt.age() > time.Since(askedAt) {
			if t.cfg.Freezes.Since(askedAt) >= deadAfter {
				l.retire()
				l.close(errDead)
				t.Close()
			}
		}
	})
}

// call sends a call as the state says.
func (l *link) call(ctx context.Context, c call) answer {
	l.mu.Lock()
	state, s, changed := l.state, l.stream, l.changed
	l.mu.Unlock()
	switch state {
	case pooled, overdue:
		return l.callPooled(ctx, c)
	case streaming:
		return s.call(ctx, nil, c)
	case upgrading:
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return answer{err: errTryAgain}
}
