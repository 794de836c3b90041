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
	// drainTimeout is how long open requests may take after that.
	drainTimeout = 10 * time.Second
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

// Serve forwards the requests that decide allows until ctx ends, and then finishes the open ones. Each connection has
// at most one pending check, so l should limit their number.
func Serve(ctx context.Context, l net.Listener, c Config, decide DecideFunc, logger *slog.Logger) error {
	s, err := c.parse()
	if err != nil {
		return err
	}
	transport, errorLog := newTransport(s.network, s.address), slog.NewLogLogger(logger.Handler(), slog.LevelWarn)
	defer transport.CloseIdleConnections()
	p := &proxy{settings: s, decide: decide, forwarder: newForwarder(transport, errorLog), stopping: ctx, log: logger}
	p.addressLog.Interval, p.checkLog.Interval, p.applicationLog.Interval = logEvery, logEvery, logEvery

	requests, closeWebSockets := context.WithCancel(context.Background())
	defer closeWebSockets()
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
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if server.Shutdown(drain) != nil {
		logger.Warn("closing proxied requests that are still open", "waited", drainTimeout)
	}
	return nil
}
