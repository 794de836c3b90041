package transport

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/connerr"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// streamRetryTime is how long the client waits before it asks a node for a stream again, if that has failed.
const streamRetryTime = time.Minute

// stream is a connection to a node that carries one batch at a time, as a frame (see [wire.StreamProtocol]).
// That needs fewer goroutines and system calls than an HTTP request. See docs/decisions/0023.
type stream struct {
	conn      io.ReadWriteCloser
	responses chan response // capacity 1; closed when the connection has ended
	idleSince time.Time
}

// response is a frame from the node.
type response struct {
	wire.FrameHeader
	body []byte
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

// addStream opens a stream in the background, and reads its responses until it closes.
func (n *Node) addStream() {
	if n.streams.opening.Swap(true) {
		return
	}
	n.transport.tasks.Go(func() {
		conn, err := n.upgrade()
		if err != nil {
			n.transport.cfg.Logger.Debug("rlstore: a node has not opened a stream", "node", n.String(), "error", err)
			backoff.Sleep(n.transport.tasks.Context(), streamRetryTime)
			n.streams.opening.Store(false)
			return
		}
		s := &stream{conn: conn, responses: make(chan response, 1)}
		n.streams.put(s)
		n.streams.opening.Store(false)
		defer context.AfterFunc(n.transport.tasks.Context(), func() { conn.Close() })()
		s.readResponses()
	})
}

// upgrade asks the node for a stream.
func (n *Node) upgrade() (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithTimeout(n.transport.tasks.Context(), AttemptTimeout)
	defer cancel()
	req, err := n.newBatchRequest(ctx, n.transport.cfg.Streams)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", wire.StreamProtocol)
	resp, err := n.transport.roundTrip(req)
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
		frame, err := wire.ReadFrameHeader(in)
		if err != nil || frame.Length > maxResponse || len(s.responses) > 0 { // nobody has asked for another response
			return
		}
		body := make([]byte, frame.Length)
		if _, err := io.ReadFull(in, body); err != nil {
			return
		}
		s.responses <- response{frame, body}
	}
}

// exchange sends a batch and waits for the response. It returns the stream to the pool, or closes it.
func (n *Node) exchange(ctx context.Context, s *stream, batch batcher.Request) (*wire.Reply, error) {
	if !batch.Begin() {
		n.streams.put(s)
		return nil, batcher.ErrStopped
	}
	stop := context.AfterFunc(ctx, func() { s.conn.Close() })
	frame := wire.FrameHeader{Length: uint32(len(batch.Body))}.Encode()
	if _, err := s.conn.Write(append(frame, batch.Body...)); err != nil {
		s.conn.Close()
	}
	r, received := <-s.responses
	canceled := !stop()
	var problem *api.Problem
	if received && r.Status != http.StatusOK {
		problem = decodeProblem(r.body)
	}
	broken := !received || r.Status != http.StatusOK && problem == nil
	if canceled || broken || problem != nil && tokenRejected(problem) {
		s.conn.Close()
	} else {
		n.streams.put(s)
	}
	switch {
	case broken:
		return nil, connerr.Classify(n.base, cmp.Or(ctx.Err(), io.ErrUnexpectedEOF))
	case problem != nil:
		problem.RetryAfter = time.Duration(r.RetryAfter) * time.Second
		return nil, problem
	}
	return wire.DecodeReply(r.body)
}
