package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/internal/util/logqueue"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/util/port"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

const (
	// headerTimeout is the only timeout for an allowed request, which may be an upload or a stream.
	headerTimeout  = 5 * time.Second
	maxHeaderBytes = 64 << 10
	// idleTimeout exceeds the 60 s of nginx and most load balancers. If we closed first, a request could get lost.
	idleTimeout = 2 * time.Minute
	// lingerTime lets proxies leave their open connections once the edge stops. [http.Server.Shutdown] drops requests
	// that are on their way, and a proxy can't safely repeat a POST.
	lingerTime = 500 * time.Millisecond
	// settleTime is how long the requests that the edge cuts off may take to release their permits.
	settleTime = 2 * time.Second
)

// Listen opens the listener for [Config.Addr].
func Listen(addr string) (net.Listener, error) {
	path, ok := socketPath(addr)
	if !ok {
		return port.Listen("proxy", addr, net.KeepAliveConfig{})
	}
	removeStaleSocket(path)
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on --proxy-addr: %w; use an unused path in a writable directory", err)
	}
	if err := os.Chmod(path, 0o666); err != nil { // like a loopback port; its directory can restrict it
		l.Close()
		return nil, fmt.Errorf("cannot let other users connect to --proxy-addr: %w", err)
	}
	return l, nil
}

// removeStaleSocket removes a socket that a crash has left behind.
func removeStaleSocket(path string) {
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() != os.ModeSocket {
		return
	}
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		os.Remove(path)
	}
}

// Serve forwards the requests that store allows until ctx ends, and then finishes the open ones. Each connection has at
// most one pending check, so l should limit their number.
func Serve(ctx context.Context, l net.Listener, c Config, store Store, r prometheus.Registerer,
	logger *slog.Logger) error {
	s, err := c.parse()
	if err != nil {
		return err
	}
	requests, cutOff := context.WithCancel(context.Background()) // closing the server ends no WebSocket
	defer cutOff()
	transport := newTransport(requests, s.network, s.address)
	errorLog := slog.NewLogLogger(logger.Handler(), slog.LevelWarn)
	defer transport.pool.CloseIdleConnections()
	p := &proxy{
		settings: s, store: store, forwarder: newForwarder(transport, errorLog),
		shares: fairshare.NewBudget(fairshare.MaxVisitorConns()), stopping: ctx, log: logger,
	}
	p.metrics = newMetrics(r, &p.open)
	p.addressLog.Interval, p.storeLog.Interval, p.applicationLog.Interval = logEvery, logEvery, logEvery
	if c.AccessLog == "-" {
		p.accessLog = logqueue.New(os.Stdout)
	} else if c.AccessLog != "" {
		file, err := openAccessLog(c.AccessLog)
		if err != nil {
			return err
		}
		defer file.Close()
		p.accessLog = logqueue.New(file)
	}

	server := &http.Server{
		Handler: p, ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		DisableGeneralOptionsHandler: true, Protocols: new(http.Protocols), ErrorLog: errorLog,
		BaseContext: func(net.Listener) context.Context { return requests },
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context { return ctx }, // TrackIdle wraps it
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true) // only so that its clients can read the refusal
	fairshare.TrackIdle(server)
	defer server.Close()

	defer context.AfterFunc(ctx, func() { l.Close() })()
	if err := server.Serve(l); ctx.Err() == nil {
		return fmt.Errorf("the reverse proxy stopped listening: %w", err)
	}
	time.Sleep(lingerTime)
	drain, cancel := context.WithTimeout(context.Background(), c.Drain)
	defer cancel()
	_ = server.Shutdown(drain) // it doesn't wait for WebSockets
	if !p.awaitRequests(drain) {
		logger.Warn("closing proxied requests that are still open; see --proxy-drain", "waited", c.Drain)
		cutOff()
		server.Close()
		settle, cancel := context.WithTimeout(context.Background(), settleTime)
		defer cancel()
		p.awaitRequests(settle)
	}
	return nil
}

// awaitRequests reports whether all requests have ended before ctx.
func (p *proxy) awaitRequests(ctx context.Context) bool {
	return poll.Until(ctx, 10*time.Millisecond, func() bool { return p.open.Load() == 0 }) == nil
}
