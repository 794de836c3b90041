package proxy

import (
	"context"
	"net"
	"net/http"
)

// transport decides which requests may use a connection that has carried another one.
//
// An application may close a connection at any time without saying so, even while it handles the next request. That
// request is lost unless it can be repeated, so every other one gets its own connection.
type transport struct {
	requests context.Context // ends when a stopping edge cuts off the remaining requests

	pool *http.Transport
	once *http.Transport // a connection for each request
}

func newTransport(requests context.Context, network, address string) *transport {
	t := &transport{requests: requests, pool: newPool(network, address), once: newPool(network, address)}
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
	if canRepeat(r) && !logsInConnection(r) {
		return t.pool.RoundTrip(r)
	}
	return t.once.RoundTrip(r)
}

// canRepeat reports whether the pool sends r again if its connection turns out to be closed. HEAD is left out because
// some servers respond with a body, which would answer the next request.
func canRepeat(r *http.Request) bool {
	return r.Body == nil && (r.Method == http.MethodGet || r.Method == http.MethodOptions)
}
