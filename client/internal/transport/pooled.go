package transport

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/connerr"
)

// requestLife is how long a request keeps its connection after its caller has left. A node answers within 5 s.
const requestLife = 6 * time.Second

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
		if !isSent.Swap(true) && c.isQuestion() {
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

// request sends a call over a connection from the pool. That goes back to the pool, unless it becomes the stream.
func (l *link) request(ctx context.Context, conn *http.Client, c call) answer {
	n, start := l.node, time.Now()
	body, resp, err := n.request(ctx, conn, c)
	l.setPooledConn(resp != nil && !resp.Close)
	if resp != nil {
		took := time.Since(start)
		n.pulse.recordAnswer()
		l.pool.recordAnswer(c.kind.IsBatch() && err == nil && took < quickAnswer+2*n.RoundTrip())
		if l.acceptOffer(conn, resp, took) {
			conn = nil
		}
	} else if context.Cause(l.ctx) == errDead {
		err = connerr.Classify(n.base, errDead)
	}
	l.pool.release(c, conn)
	l.closeUselessConns()
	return answer{body, err}
}

func (l *link) setPooledConn(isOpen bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasPooledConn = isOpen && l.state.usesPool()
}

// closeUselessConns closes the free connections of the pool, if no call will need them.
func (l *link) closeUselessConns() {
	if state := l.currentState(); state == streaming || state == retired {
		l.pool.closeUnusedSince(time.Now())
	}
}
