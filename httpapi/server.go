package httpapi

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

const (
	// readTimeout is enough for the largest body, 4 MiB, at 2 Mbit/s.
	readTimeout = 20 * time.Second
	// writeTimeout starts after a request's headers, so it includes reading the body and handling the request.
	writeTimeout = 40 * time.Second
	// idleTimeout is longer than the 90 s of Go's HTTP client. If the server closed an idle connection first, a
	// request could get lost.
	idleTimeout = 2 * time.Minute
	// reviewEvery is how often a connection in use asks [Server.CanServe]. If no node can, clients don't reconnect for each request.
	reviewEvery = time.Second
	// lingerTime is how long a stopping server still answers proxies and streams on their open connections.
	lingerTime = 500 * time.Millisecond
)

// Server is an HTTP server that also manages streams (see upgrade.go). [http.Server] stops tracking a connection
// once it is upgraded.
type Server struct {
	// Set these before Serve, if at all.
	IdleTimeout time.Duration
	// CanServe reports whether the node can decide any take. While it can't, the server closes its connections, so that a load balancer
	// can give their clients another node.
	CanServe func() bool
	// Calls answers the calls on streams. If it is nil, the server offers no streams.
	Calls *Handler

	http          *http.Server
	handler       http.Handler
	upgradedConns atomic.Int64
	listener      atomic.Pointer[net.Listener]
	servesProxies atomic.Bool // set by the first check
	lingerTime    time.Duration

	stopping       context.Context // ends with Shutdown or Close
	beginStop      context.CancelFunc
	cancelRequests context.CancelFunc // ends the contexts of all requests, which closes the streams
}

// stoppingKey finds Server.stopping in the context of a request.
type stoppingKey struct{}

// reviewKey finds the *atomic.Pointer[time.Time] of a connection's last review in the context of a request.
type reviewKey struct{}

// NewServer returns a server for handler, with timeouts that close slow and half-open connections.
func NewServer(handler http.Handler, logger *slog.Logger) *Server {
	base, cancel := context.WithCancel(context.Background())
	s := &Server{handler: handler, cancelRequests: cancel, lingerTime: lingerTime, IdleTimeout: idleTimeout}
	s.stopping, s.beginStop = context.WithCancel(base)
	s.http = &http.Server{
		Handler:           http.HandlerFunc(s.serve),
		BaseContext:       func(net.Listener) context.Context { return context.WithValue(base, stoppingKey{}, s.stopping) },
		ReadHeaderTimeout: 5 * time.Second, // headers fit into one or two packets
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			reviewedAt := new(atomic.Pointer[time.Time])
			reviewedAt.Store(new(time.Now()))
			return context.WithValue(ctx, reviewKey{}, reviewedAt)
		},
		// The default of 1 MiB is far more than the API needs.
		MaxHeaderBytes: 32 << 10,
		// Answer "OPTIONS *" with a 404 problem, like any unknown route.
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	fairshare.TrackIdle(s.http)
	return s
}

// Serve is like [http.Server.Serve].
func (s *Server) Serve(l net.Listener) error {
	s.listener.Store(&l)
	s.http.IdleTimeout = s.IdleTimeout
	err := s.http.Serve(l)
	if s.stopping.Err() != nil {
		return http.ErrServerClosed
	}
	return err
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, checkPath) {
		s.servesProxies.Store(true)
		if s.stopping.Err() != nil {
			w.Header().Set("Connection", "close")
		}
	}
	if s.shouldClose(r) {
		w.Header().Set("Connection", "close")
	}
	s.serveOrUpgrade(w, r)
}

// shouldClose reports whether a request should be the last one of its connection.
func (s *Server) shouldClose(r *http.Request) bool {
	reviewedAt := r.Context().Value(reviewKey{}).(*atomic.Pointer[time.Time])
	if s.CanServe == nil || time.Since(*reviewedAt.Load()) < reviewEvery {
		return false
	}
	reviewedAt.Store(new(time.Now()))
	return !s.CanServe()
}

// linger refuses new connections, and gives proxies time to leave the open ones. [http.Server.Shutdown] drops requests
// that are on their way, and a proxy can't safely repeat a check.
func (s *Server) linger(ctx context.Context) {
	(*s.listener.Load()).Close()
	select {
	case <-time.After(s.lingerTime):
	case <-ctx.Done():
	}
}

// Shutdown answers the requests and batches in progress, and closes all connections. A batch that arrives on an
// old stream at that moment gets no answer, so its client retries it elsewhere. If ctx ends first, Shutdown returns an
// error, and the caller should call Close.
func (s *Server) Shutdown(ctx context.Context) error {
	s.beginStop()
	if s.servesProxies.Load() {
		s.linger(ctx)
	}
	if err := s.http.Shutdown(ctx); err != nil {
		return err
	}
	return poll.Until(ctx, time.Millisecond, func() bool { return s.upgradedConns.Load() == 0 })
}

// Close closes all connections at once.
func (s *Server) Close() {
	s.http.Close()
	s.cancelRequests()
}
