// Package redis serves rate-limiting libraries that were written for Redis. It speaks RESP2 and RESP3 but doesn't run
// Lua. Instead, it recognizes those libraries' scripts and translates each call into a take. See docs/redis.md.
package redis

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/limiter/guard"
)

const (
	// decideTimeout is longer than an election, and shorter than the 3 s after which go-redis sends a command again.
	decideTimeout = 2500 * time.Millisecond
	// authTimeout is how long a new connection has to send a valid token, if tokens are required.
	authTimeout  = 5 * time.Second
	writeTimeout = 10 * time.Second
	readBuffer   = 16 << 10 // also bounds a batch
)

// Server is the Redis port of a node.
type Server struct {
	Listener   net.Listener
	Guard      *guard.Guard
	Store      adapter.Store
	Logger     *slog.Logger
	Rejections *Rejections
	Scripts    Scripts // in addition to the built-in ones; may be nil
	// CanServe reports whether the node can decide any take; see dismiss.go. It may be nil.
	CanServe func() bool

	dismissals *rate.Limiter
}

// Serve runs until ctx ends. It answers all commands that it has started, so that clients don't repeat them.
func (s *Server) Serve(ctx context.Context) {
	var open sync.WaitGroup
	defer open.Wait()
	context.AfterFunc(ctx, func() { s.Listener.Close() })
	s.dismissals = rate.NewLimiter(dismissalsPerSecond, dismissalsPerSecond)
	warning := rate.Sometimes{Interval: time.Minute}
	for id := 1; ctx.Err() == nil; id++ {
		socket, err := s.Listener.Accept()
		if err != nil { // there may be too many open files
			if ctx.Err() == nil {
				warning.Do(func() { s.Logger.Warn("cannot accept Redis connections; trying again", "error", err) })
			}
			time.Sleep(10 * time.Millisecond)
			continue
		}
		open.Go(func() { s.serveConn(ctx, socket, id) })
	}
}

func (s *Server) serveConn(ctx context.Context, socket net.Conn, id int) {
	c := &conn{Server: s, socket: socket, addr: socket.RemoteAddr().String(), id: id, serving: ctx, servedAt: time.Now()}
	defer socket.Close()
	defer func() {
		if p := recover(); p != nil {
			s.Logger.Error("a Redis command panicked; closing its connection",
				"client", c.addr, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		}
	}()
	stop := context.AfterFunc(ctx, func() { socket.SetReadDeadline(time.Now()) }) // interrupts Read
	defer stop()
	c.authTimer = time.AfterFunc(authTimeout, func() {
		if s.Guard.AuthEnabled() {
			socket.Close()
		}
	})
	defer c.authTimer.Stop()
	c.serve()
	c.flush() // not deferred: after a panic, it could charge the same batch again
}
