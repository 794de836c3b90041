package transport

import (
	"context"
	"errors"
	"math"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/connerr"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	// idleTimeout is how long unused connections are kept. Nodes close them after two minutes.
	idleTimeout = 90 * time.Second
	// requestLife is how long a request keeps its connection after its caller has left. A node answers within 5 s.
	requestLife = 6 * time.Second
	// deadAfter is how long a node may send nothing after a question, until its connections are replaced. A firewall
	// may have forgotten them. It exceeds what any call waits, so a node that is only slow loses no answer.
	deadAfter = AttemptTimeout
	// streamRetryTime is how long the client sends requests after a node has not opened a stream.
	streamRetryTime = time.Minute
)

var errDead = errors.New("its connection has been silent for " + deadAfter.String())

// link is the connections to one node. They begin as a pool for HTTP. If the node offers a stream, that replaces them.
//
// The node gets a new link if this one is dead, has been idle, or may lead to the wrong node behind a load balancer.
type link struct {
	node   *Node
	ctx    context.Context // its end closes the connections
	close  context.CancelCauseFunc
	redial redial
	pool   *pool
	stream atomic.Pointer[stream] // nil unless one takes calls
	usedAt moment

	hasPooledConn atomic.Bool // as far as the last request has shown
	requests      sync.Map    // the open ones: a pointer to the caller's context, and the request's context.CancelFunc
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
	l := &link{node: n}
	l.pool = newPool(func() *http.Client { return t.newConnection(&l.redial) }, l.isSuperseded)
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
	l.pool.wake()
	l.closeUselessConns()
	if s := l.stream.Load(); s != nil {
		s.retire()
	}
	l.node.transport.tasks.Go(func() {
		_ = backoff.Sleep(l.ctx, AttemptTimeout)
		l.close(nil)
	})
}

func (n *Node) hasStream() bool {
	l := n.link.Load()
	return l != nil && l.stream.Load() != nil
}

// Places returns how many batches of a shard can be on their way at once.
func (n *Node) Places() int {
	if !n.transport.ownsHTTP() || n.hasStream() {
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
	isConnected := l != nil && (l.stream.Load() != nil || l.hasPooledConn.Load())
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

// call sends a call on the stream, or else as a request.
func (l *link) call(ctx context.Context, c call) answer {
	s := l.stream.Load()
	if s == nil {
		return l.callPooled(ctx, c)
	}
	if c.kind == callReady {
		c.kind = wire.CallPing
	}
	if !c.kind.IsBatch() {
		l.expectBytes()
	}
	return s.call(ctx, c)
}

// callPooled sends a call as a request that outlives its caller, because canceling it would close its connection.
func (l *link) callPooled(ctx context.Context, c call) answer {
	conn := l.pool.acquire(ctx, c)
	if conn == nil {
		return answer{err: errTryAgain}
	}
	var isSent atomic.Bool
	start := time.Now()
	own, cancel := context.WithTimeout(l.ctx, requestLife)
	own = httptrace.WithClientTrace(own, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
		if !isSent.Swap(true) && !c.kind.IsBatch() {
			l.expectBytes()
		}
	}})
	result := make(chan answer, 1)
	l.requests.Store(&ctx, cancel)
	l.node.transport.tasks.Go(func() {
		defer l.requests.Delete(&ctx)
		defer cancel()
		result <- l.request(own, conn, c)
	})
	select {
	case a := <-result:
		return a
	case <-ctx.Done():
		if !isSent.Load() {
			cancel() // an attempt to connect goes on, and the next request gets its connection
		} else if ctx.Err() == context.DeadlineExceeded {
			l.pool.closeUnusedSince(start) // if a firewall has forgotten this connection, it has forgotten those
		}
		return answer{err: l.node.noAnswer(ctx)}
	}
}

// cancelAbandoned frees the places of the requests whose callers have left.
func (l *link) cancelAbandoned() {
	for caller, cancel := range l.requests.Range {
		if (*caller.(*context.Context)).Err() != nil {
			cancel.(context.CancelFunc)()
		}
	}
}

// isSuperseded reports whether calls have a better way than the pool.
func (l *link) isSuperseded() bool { return l.stream.Load() != nil || l.node.link.Load() != l }

// closeUselessConns closes the free connections of the pool, if a stream is open or the link has retired.
func (l *link) closeUselessConns() {
	if s := l.stream.Load(); s != nil && s.isOpen.Load() || l.node.link.Load() != l {
		l.pool.closeUnusedSince(time.Now())
	}
}

// request sends a call over a connection from the pool. If the node offers a stream, it upgrades that connection.
func (l *link) request(ctx context.Context, conn *http.Client, c call) answer {
	n, start := l.node, time.Now()
	body, resp, err := n.request(ctx, conn, c)
	l.hasPooledConn.Store(resp != nil && !resp.Close && l.stream.Load() == nil)
	if resp != nil {
		n.pulse.recordAnswer()
		l.pool.recordAnswer(c.kind.IsBatch() && err == nil && time.Since(start) < quickAnswer+2*n.RoundTrip())
		if resp.StatusCode == http.StatusUnauthorized { // a stream would end with its first batch
			n.streamFailedAt.setNow()
		}
		isOffered := slices.Contains(resp.Header["Upgrade"], wire.CallProtocol) && !resp.Close
		mayStream := isOffered && n.streamFailedAt.age() >= streamRetryTime
		n.lacksStreams.Store(!mayStream)
		if n.IsOnly && !mayStream {
			l.pool.growTo(1)
		}
		if mayStream && l.openStream(conn) {
			conn = nil
		}
	} else if context.Cause(l.ctx) == errDead {
		err = connerr.Classify(n.base, errDead)
	}
	l.pool.release(c, conn)
	l.closeUselessConns()
	return answer{body, err}
}
