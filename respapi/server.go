// Package respapi serves rate limiters that were written for Redis. It speaks RESP2 and RESP3, but runs no Lua:
// it recognizes their scripts and turns each call into a take. See docs/redis.md.
package respapi

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/auth"
)

const (
	// decideTimeout is longer than an election, and shorter than the 3 s after which go-redis sends a command again.
	decideTimeout = 2500 * time.Millisecond
	writeTimeout  = 10 * time.Second
	readBuffer    = 16 << 10 // also bounds a batch
)

// Server is the Redis port of a node.
type Server struct {
	Listener net.Listener
	Guard    *auth.Guard
	// Decide is [adapter.Store.Decide] on behalf of a caller.
	Decide func(context.Context, api.Caller, []adapter.Request) []adapter.Result
}

// Serve runs until ctx ends. It answers all commands that it has started, so that clients don't repeat them.
func (s *Server) Serve(ctx context.Context) {
	var open sync.WaitGroup
	defer open.Wait()
	context.AfterFunc(ctx, func() { s.Listener.Close() })
	for id := 1; ctx.Err() == nil; id++ {
		socket, err := s.Listener.Accept()
		if err != nil {
			time.Sleep(10 * time.Millisecond) // there may be too many open files
			continue
		}
		open.Go(func() {
			defer socket.Close()
			stop := context.AfterFunc(ctx, func() { socket.SetReadDeadline(time.Now()) }) // interrupts Read
			defer stop()
			c := &conn{Server: s, socket: socket, addr: socket.RemoteAddr().String(), id: id}
			c.serve()
		})
	}
}
