package proxy

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// proofsAfterDoubt is how many connections in a row must stay open once one hasn't. uWSGI closes only after its
// cleanup, which may be slow for some requests.
const proofsAfterDoubt = 5

// transport decides which requests may use a connection that has carried another one.
//
// Some servers, such as uWSGI, close each connection after one response without saying so. A request that is sent
// just before that is lost, unless it can be repeated. Such requests therefore get new connections, until one of those
// has stayed open for as long as the pool would keep it.
type transport struct {
	requests context.Context // ends when a stopping edge cuts off the remaining requests

	pool *http.Transport
	once *http.Transport // a connection for each request

	missingProofs atomic.Int32
	isProbing     atomic.Bool // at most one at a time, because an idle connection may occupy a worker
}

func newTransport(requests context.Context, network, address string) *transport {
	t := &transport{requests: requests, pool: newPool(network, address), once: newPool(network, address)}
	t.missingProofs.Store(1)
	t.once.DisableKeepAlives = true
	t.once.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := t.pool.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if tcp, ok := conn.(*appConn).socket.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0) // an orderly close keeps our port for a minute, and 235 a second would use them up
		}
		return conn, nil
	}
	return t
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	x := exchangeOf(r)
	x.filterInterimResponses(r)
	if x.holdsPermit() {
		return t.sendDespiteHangUp(r)
	}
	return t.send(r)
}

func (t *transport) send(r *http.Request) (*http.Response, error) {
	switch {
	case logsInConnection(r), r.Method == http.MethodHead: // uWSGI may send a body, which would answer the next request
		return t.once.RoundTrip(r)
	case canRepeat(r) || t.missingProofs.Load() <= 0:
	case t.isProbing.CompareAndSwap(false, true):
		return t.probe(r)
	default:
		return t.once.RoundTrip(r)
	}
	res, err := t.pool.RoundTrip(r)
	if err != nil && !exchangeOf(r).isVisitorsFault() { // another server may have replaced the application
		t.missingProofs.Store(proofsAfterDoubt)
	}
	return res, err
}

// canRepeat reports whether the pool sends r again if its connection turns out to be closed.
func canRepeat(r *http.Request) bool {
	return r.Body == nil && (r.Method == http.MethodGet || r.Method == http.MethodOptions)
}

// probe sends r on a new connection that no other request will get, and then watches it.
func (t *transport) probe(r *http.Request) (*http.Response, error) {
	// The connection may never become idle, as after a stream or "Connection: close".
	giveUp := time.AfterFunc(reuseWithin, func() { t.isProbing.Store(false) })
	own := t.pool.Clone()
	own.IdleConnTimeout = 2 * reuseWithin
	var conn *appConn
	trace := &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { conn = info.Conn.(*appConn) },
		PutIdleConn: func(error) {
			giveUp.Stop()
			go t.watch(conn)
		},
	}
	return own.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
}

// watch finds out whether the application keeps an idle connection open.
func (t *transport) watch(conn *appConn) {
	defer t.isProbing.Store(false)
	select {
	case <-conn.closed:
		t.missingProofs.Store(proofsAfterDoubt)
	case <-time.After(reuseWithin):
		conn.Close()
		t.missingProofs.Add(-1)
	}
}
