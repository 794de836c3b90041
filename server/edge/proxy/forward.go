package proxy

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"
)

// flushEvery applies to responses of a known length, which then usually need one write. Others never wait.
const flushEvery = 10 * time.Millisecond

// exchangeKey finds the *exchange in the context of a forwarded request.
type exchangeKey struct{}

func exchangeOf(r *http.Request) *exchange { return r.Context().Value(exchangeKey{}).(*exchange) }

func newForwarder(transport *http.Transport, errorLog *log.Logger) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport: transport, FlushInterval: flushEvery, BufferPool: new(bufferPool), ErrorLog: errorLog,
		Rewrite:        rewrite,
		ModifyResponse: func(res *http.Response) error { exchangeOf(res.Request).addHeaders(res); return nil },
		ErrorHandler:   func(_ http.ResponseWriter, r *http.Request, err error) { exchangeOf(r).fail(err) },
	}
}

func (x *exchange) forward() {
	r := x.r.WithContext(context.WithValue(x.r.Context(), exchangeKey{}, x))
	if x.upload != nil {
		r.Body = x.upload
	}
	x.forwarder.ServeHTTP(x.w, r)
}

// rewrite restores what [httputil.ReverseProxy] would remove or encode differently.
func rewrite(pr *httputil.ProxyRequest) {
	in, out := pr.In, pr.Out
	out.URL.Scheme = "http"
	out.URL.Host = "localhost" // the transport ignores it, unless the request has no Host
	out.URL.RawQuery = in.URL.RawQuery
	path, _, _ := strings.Cut(in.RequestURI, "?")
	if strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") { // Opaque would turn the latter into a host
		out.URL.Opaque = path
	}
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if values := in.Header[name]; values != nil {
			out.Header[name] = values
		}
	}
}

// addHeaders can't run before the response arrives, because forwarding a 1xx response clears the headers.
func (x *exchange) addHeaders(res *http.Response) {
	h := x.w.Header()
	h["Content-Type"] = nil // or net/http would guess a missing one
	for name, values := range x.limits {
		isList := !strings.HasPrefix(name, "X-RateLimit-") // a second number would break the application's clients
		if isList || res.Header.Get(name) == "" {
			h[name] = values
		}
	}
	if res.StatusCode != http.StatusSwitchingProtocols {
		x.closeIfNeeded()
	}
}

// fail handles a request that got no response from the application.
func (x *exchange) fail(err error) {
	if failure, ok := errors.AsType[*net.OpError](err); ok && failure.Op == "dial" {
		x.verdict.Refund()
	}
	if x.r.Context().Err() != nil { // the visitor has hung up
		panic(http.ErrAbortHandler)
	}
	x.applicationLog.Do(func() { x.log.Error("the application did not respond; check --proxy-to", "error", err) })
	// Fail as the application did, so that the proxy in front shows its own error page. With keepalive, nginx would
	// then repeat the request on each pooled connection, and pay each time.
	if x.visitor.viaProxy && x.r.Close {
		panic(http.ErrAbortHandler)
	}
	x.refuse(http.StatusBadGateway, "The application did not respond.")
}

// bufferPool saves an allocation for each response.
type bufferPool struct{ pool sync.Pool }

type buffer [32 << 10]byte

func (p *bufferPool) Put(b []byte) { p.pool.Put((*buffer)(b)) }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*buffer); ok {
		return b[:]
	}
	return new(buffer)[:]
}
