package client

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// streamRetryTime is how long the client waits before it asks a node for a stream again, if that has failed.
const streamRetryTime = time.Minute

// stream is a connection to a node that carries one batch at a time, as a frame (see [wire.StreamProtocol]).
// That needs fewer goroutines and system calls than an HTTP request. See docs/decisions/0023.
type stream struct {
	conn      io.ReadWriteCloser
	responses chan *response // capacity 1; closed when the connection has ended
	idleSince time.Time
}

// streamPool holds the streams to one node. It grows whenever a batch finds no idle stream.
type streamPool struct {
	idle    chan *stream
	opening atomic.Bool // a stream is being opened, or that has recently failed
}

// get returns an idle stream, or nil.
func (p *streamPool) get() *stream {
	for {
		select {
		case s := <-p.idle:
			if s.usable() {
				return s
			}
			s.conn.Close()
		default:
			return nil
		}
	}
}

// put adds an idle stream.
func (p *streamPool) put(s *stream) {
	s.idleSince = time.Now()
	select {
	case p.idle <- s:
	default:
		s.conn.Close()
	}
}

// usable reports whether an idle stream is still open, and not about to be closed by the node. A batch on a
// closed stream would have an unknown outcome.
func (s *stream) usable() bool {
	select {
	case <-s.responses:
		return false
	default:
		return time.Since(s.idleSince) < idleTimeout
	}
}

// addStream opens a stream to a node in the background, and reads its responses until it closes.
func (c *Client) addStream(node *endpoint) {
	if node.streams.opening.Swap(true) {
		return
	}
	c.dir.spawn(func() {
		conn, err := c.upgrade(node)
		if err != nil {
			c.logger.Debug("rlstore: a node has not opened a stream", "node", node.String(), "error", err)
			sleep(c.ctx, streamRetryTime)
			node.streams.opening.Store(false)
			return
		}
		s := &stream{conn: conn, responses: make(chan *response, 1)}
		node.streams.put(s)
		node.streams.opening.Store(false)
		defer context.AfterFunc(c.ctx, func() { conn.Close() })()
		s.readResponses()
	})
}

// upgrade asks a node for a stream.
func (c *Client) upgrade(node *endpoint) (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithTimeout(c.ctx, attemptTimeout)
	defer cancel()
	req, err := newBatchRequest(ctx, target{node: node}, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", wire.StreamProtocol)
	resp, err := c.roundTrip(req)
	if err != nil {
		return nil, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser) // only with status 101
	if !ok {
		resp.Body.Close()
		return nil, errors.New(resp.Status)
	}
	return conn, nil
}

// readResponses runs until the connection ends. It also reads while the stream is idle, to notice that.
func (s *stream) readResponses() {
	defer s.conn.Close()
	defer close(s.responses)
	in := bufio.NewReaderSize(s.conn, 64<<10)
	for {
		frame, err := wire.ReadFrame(in)
		if err != nil || frame.Length > maxResponse || len(s.responses) > 0 { // nobody has asked for another response
			return
		}
		r := newResponse()
		r.buf.Grow(int(frame.Length))
		body := r.buf.AvailableBuffer()[:frame.Length]
		if _, err := io.ReadFull(in, body); err != nil {
			return
		}
		if frame.Status == http.StatusOK {
			r.reply, r.err = wire.DecodeReply(body)
		} else if r.problem = decodeProblem(body); r.problem != nil {
			r.problem.RetryAfter = time.Duration(frame.RetryAfter) * time.Second
		} else {
			return
		}
		s.responses <- r
	}
}

// exchange sends a batch and waits for the response. It returns the stream to node's pool, or closes it.
func (s *stream) exchange(ctx context.Context, node *endpoint, batch []byte) *response {
	stop := context.AfterFunc(ctx, func() { s.conn.Close() })
	frame := wire.Frame{Length: uint32(len(batch))}.Begin()
	if _, err := s.conn.Write(append(frame, batch...)); err != nil {
		s.conn.Close()
	}
	r, ok := <-s.responses
	if !ok {
		r = &response{err: connectionError(node.base, cmp.Or(ctx.Err(), io.ErrUnexpectedEOF))}
	}
	if stop() && r.err == nil && !r.tokenRejected() {
		node.streams.put(s)
	} else {
		s.conn.Close()
	}
	return r
}
