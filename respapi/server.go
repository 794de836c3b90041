// Package respapi serves rate limiters that were written for Redis. It speaks RESP2 and RESP3, but runs no Lua:
// it recognizes their scripts and turns each call into a take. See docs/redis.md.
package respapi

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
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
	// Authorize returns what a caller may do, or a problem if it lacks the role.
	Authorize func(secret, remoteAddr string, role api.Role) (*api.Token, api.Caller, error)
	// Decide is like the method of [api.Store].
	Decide func(context.Context, api.Caller, []api.Call) []api.Answer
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
			defer context.AfterFunc(ctx, func() { socket.SetReadDeadline(time.Now()) })()
			(&conn{Server: s, socket: socket, addr: socket.RemoteAddr().String(), id: id}).serve()
		})
	}
}

// conn is a connection. Commands that arrive together are decided in one batch.
type conn struct {
	*Server
	socket       net.Conn
	addr         string
	id           int
	secret, name string
	resp3, quit  bool

	token    *api.Token // nil until it has been checked for this batch
	caller   api.Caller
	deadline time.Time // of this batch
	calls    []api.Call
	replies  []any // in order; some are of the type later
	out      []byte
}

// pendingReply makes a reply from the answer to a call.
type pendingReply func(api.Answer) any

func (c *conn) serve() {
	defer c.flush()
	for in := bufio.NewReaderSize(c, readBuffer); !c.quit; {
		words, err := readCommand(in)
		if errors.Is(err, errProtocol) || errors.Is(err, bufio.ErrBufferFull) {
			c.replies = append(c.replies, errProtocol)
		}
		if err != nil {
			return
		}
		if len(words) > 0 {
			reply := c.run(words) // may empty c.replies
			c.replies = append(c.replies, reply)
		}
	}
}

// Read answers the commands received so far before it waits for more.
func (c *conn) Read(p []byte) (int, error) {
	if err := c.flush(); err != nil {
		return 0, err
	}
	n, err := c.socket.Read(p)
	c.token, c.deadline = nil, time.Now().Add(decideTimeout)
	return n, err
}

func (c *conn) flush() error {
	if c.finish(); len(c.out) == 0 {
		return nil
	}
	c.socket.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := c.socket.Write(c.out)
	c.out = c.out[:0]
	if cap(c.out) > readBuffer {
		c.out = nil
	}
	return err
}

// queue adds a call to the batch. The command must return the result.
func (c *conn) queue(call api.Call, reply pendingReply) any {
	if err := call.Check(); err != nil {
		return err
	}
	c.calls = append(c.calls, call)
	return reply
}

// finish decides the batch and encodes all replies so far.
func (c *conn) finish() {
	var answers []api.Answer
	if len(c.calls) > 0 {
		answers = c.decide(c.calls...)
	}
	for _, reply := range c.replies {
		if f, waits := reply.(pendingReply); waits {
			reply = answers[0].Err
			if reply == nil {
				reply = f(answers[0])
			}
			answers = answers[1:]
		}
		c.out = appendReply(c.out, reply, c.resp3)
	}
	c.calls, c.replies = nil, nil
}

func (c *conn) decide(calls ...api.Call) []api.Answer {
	ctx, cancel := context.WithDeadline(context.Background(), c.deadline)
	defer cancel()
	return c.Decide(ctx, c.caller, calls)
}
