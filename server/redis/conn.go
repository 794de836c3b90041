package redis

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/limiter/guard"
)

// conn is a client's connection. Commands that arrive together are decided in one batch.
type conn struct {
	*Server
	socket  net.Conn
	addr    string // the client's address
	id      int
	name    string // set by CLIENT SETNAME
	secret  string // set by AUTH
	db      int64  // set by SELECT
	resp3   bool   // set by HELLO
	closing bool   // ignore further commands
	out     []byte // encoded replies that have not been sent yet

	serving     context.Context // ends when the server stops
	servedAt    time.Time       // of the last decision, or else when it was opened
	midCommand  bool            // a part of the next command has arrived
	transaction transaction
	authTimer   *time.Timer // closes the connection unless a valid token stops it first

	// The current batch.
	identity  *guard.Identity // nil until authorize has checked the secret
	deadline  time.Time
	hasFailed bool // an outage has failed a request
	requests  []adapter.Request
	replies   []any // in command order, with one pendingReply per request
}

// pendingReply makes a reply from the result of a request.
type pendingReply func(adapter.Result) any

func (c *conn) serve() {
	in := bufio.NewReaderSize(c, readBuffer)
	for !c.closing {
		c.midCommand = in.Buffered() > 0
		words, err := readCommand(in)
		if errors.Is(err, errProtocol) || errors.Is(err, bufio.ErrBufferFull) {
			c.replies = append(c.replies, errProtocol)
		}
		if err != nil {
			return
		}
		if len(words) > 0 {
			reply := c.run(words) // a separate statement, because run may flush c.replies
			c.replies = append(c.replies, reply)
		}
	}
}

// Read ends the current batch and sends its replies before it waits for more input. The buffered reader calls
// it only when it runs dry, so pipelined commands share a batch.
func (c *conn) Read(p []byte) (int, error) {
	if err := c.flush(); err != nil {
		return 0, err
	}
	if c.serving.Err() != nil { // readWaiting may have removed the deadline that says so
		return 0, io.EOF
	}
	if c.shouldDismiss() {
		c.dismiss()
		return 0, io.EOF
	}
	fairshare.SetIdle(c.socket, !c.midCommand)
	n, err := c.socket.Read(p)
	fairshare.SetIdle(c.socket, false)
	if err == nil {
		n += c.readWaiting(p[n:])
	}
	c.midCommand = true
	c.hasFailed = false
	c.identity, c.deadline = nil, time.Now().Add(decideTimeout)
	return n, err
}

func (c *conn) flush() error {
	c.finishBatch()
	if len(c.out) == 0 {
		return nil
	}
	c.socket.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := c.socket.Write(c.out)
	c.out = c.out[:0]
	if cap(c.out) > readBuffer { // don't let an idle connection pin a large buffer
		c.out = nil
	}
	return err
}

// queue adds a request to the batch. The command must return queue's result as its reply.
func (c *conn) queue(req adapter.Request, reply pendingReply) any {
	if err := (&multibudget.Request{Op: req.Op}).Check(); err != nil {
		return err
	}
	c.requests = append(c.requests, req)
	return reply
}

// finishBatch decides the batch and encodes all replies so far.
func (c *conn) finishBatch() {
	var results []adapter.Result
	if len(c.requests) > 0 {
		results = c.decide(c.requests...)
	}
	for _, reply := range c.replies {
		if build, ok := reply.(pendingReply); ok {
			reply = results[0].Err
			if reply == nil {
				reply = build(results[0])
			}
			results = results[1:]
		}
		c.out = appendReply(c.out, reply, c.resp3)
	}
	c.requests, c.replies = nil, nil
}

func (c *conn) decide(requests ...adapter.Request) []adapter.Result {
	ctx, cancel := context.WithDeadline(context.Background(), c.deadline)
	defer cancel()
	results := c.Store.Decide(ctx, c.identity, requests)
	c.noteResults(results)
	return results
}
