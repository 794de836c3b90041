package proxy

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

const (
	dialTimeout = 5 * time.Second
	// reuseWithin is shorter than any common application's idle timeout, such as Gunicorn's 2 s, so that few requests
	// have to be repeated.
	reuseWithin  = time.Second
	maxIdleConns = 1024
	// earlyResponseTime bounds the time to forward a response after the application has stopped reading.
	earlyResponseTime = 5 * time.Second
)

func newPool(network, address string) *http.Transport {
	dialer := net.Dialer{Timeout: dialTimeout}
	t := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &appConn{socket: conn.(socket), closed: make(chan struct{})}, nil
		},
		DisableCompression: true, MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: reuseWithin,
		ExpectContinueTimeout: time.Second, // the application may refuse an upload before it begins
	}
	// The transport repeats a GET whenever a reused connection fails, so one that crashes a worker would run on every
	// idle connection. Proxy is called before each attempt, and makes the second one use a new connection.
	t.Proxy = func(r *http.Request) (*url.URL, error) {
		x := exchangeOf(r)
		if x.wasSent {
			t.CloseIdleConnections()
		}
		x.wasSent = true
		return nil, nil
	}
	return t
}

// socket is a TCP or Unix connection. WebSockets need CloseWrite.
type socket interface {
	net.Conn
	CloseWrite() error
}

// appConn holds a write error back until the response has been read. Applications often refuse an upload by responding
// and closing the connection, and the transport would report the broken pipe instead of the response.
type appConn struct {
	socket
	closed  chan struct{}
	closing sync.Once
}

func (c *appConn) Write(b []byte) (int, error) {
	n, err := c.socket.Write(b)
	if err != nil {
		select {
		case <-c.closed:
		case <-time.After(earlyResponseTime):
		}
	}
	return n, err
}

func (c *appConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.socket.Close()
}
