package proxy

import (
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"time"
)

// distrustFor is how long a connection that the application has closed early outweighs those that stay open. uWSGI
// closes only after its cleanup, which may be slow for some requests.
const distrustFor = 3 * time.Second

// transport decides which requests may use a connection that has carried another one.
//
// Some servers, such as uWSGI, close each connection after one response without saying so. A request that is sent
// just before that is lost, unless it can be repeated. Such requests therefore get new connections, until one of those
// has stayed open for as long as the pool would keep it. Opening one for each request forever would use up the ports.
type transport struct {
	pool *http.Transport

	mu          sync.Mutex
	keepsOpen   bool
	closedEarly time.Time // when the application last closed an idle connection
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	x := exchangeOf(r)
	x.filterInterimResponses(r)
	if logsInConnection(r) || !canRepeat(r) && !t.isReuseSafe() {
		return t.sendAlone(r)
	}
	res, err := t.pool.RoundTrip(r)
	if err != nil && !x.isVisitorsFault() { // another server may have replaced the application
		t.mu.Lock()
		defer t.mu.Unlock()
		t.keepsOpen = false
	}
	return res, err
}

// canRepeat reports whether the pool sends r again if its connection turns out to be closed.
func canRepeat(r *http.Request) bool {
	return r.Body == nil && slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodOptions}, r.Method)
}

func (t *transport) isReuseSafe() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keepsOpen
}

// sendAlone uses a new connection that no other request will get.
func (t *transport) sendAlone(r *http.Request) (*http.Response, error) {
	own := t.pool.Clone()
	own.IdleConnTimeout = 2 * reuseWithin // for a connection that r never gets, because it is canceled
	var conn *appConn
	trace := &httptrace.ClientTrace{
		GotConn:     func(info httptrace.GotConnInfo) { conn = info.Conn.(*appConn) },
		PutIdleConn: func(error) { go t.watch(conn) },
	}
	return own.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
}

// watch finds out whether the application keeps an idle connection open. Waiting also lets an application that doesn't
// close first, so that our port is free immediately.
func (t *transport) watch(conn *appConn) {
	stayedOpen := false
	select {
	case <-conn.closed:
	case <-time.After(reuseWithin):
		stayedOpen = true
		conn.Close()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !stayedOpen {
		t.closedEarly = time.Now()
	}
	t.keepsOpen = time.Since(t.closedEarly) > distrustFor
}
