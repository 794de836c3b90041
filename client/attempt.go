package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

// attemptTimeout limits one request. By then, another node may be the leader. If the node was merely slow,
// the store recognizes the retry as a duplicate.
const attemptTimeout = 2 * time.Second

// attempt is one HTTP request for a batch. A caller that leaves before anything was sent stops the attempt,
// because the body still contains that caller's items.
type attempt struct {
	batch        *batch
	body         []byte
	mustNotSend  bool // it was stopped; guarded by sender.mu
	closedUnused bool // it was stopped before it used its connection; used only during post
}

var errStopped = errors.New("the callers are no longer waiting")

// response is the result of an attempt. One of reply, problem and err is set.
type response struct {
	reply   *api.Reply // points into buf
	problem *api.Problem
	err     error
	buf     *bytes.Buffer
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// free returns the buffer to the pool, which invalidates the reply.
func (r *response) free() {
	if r.buf != nil && r.buf.Cap() <= 1<<20 {
		buffers.Put(r.buf)
	}
	r.buf, r.reply = nil, nil
}

// Header values of all batches. They are shared and never changed.
var (
	mediaBatch   = []string{api.MediaBatch}
	forwardNever = []string{"never"}
)

// post sends the batch.
func (a *attempt) post(ctx context.Context, c *Client, to target) *response {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	h := make(http.Header, 4)
	h["Content-Type"] = mediaBatch
	h["Accept"] = mediaBatch
	if !to.forward {
		h[api.HeaderForward] = forwardNever
	}
	if c.tracer != nil {
		a.batch.setTraces(h)
	}
	body := a.guardedBody
	if c.ownHTTP {
		ctx, body = a.guardConnection(ctx, cancel), a.plainBody
	}
	req := (&http.Request{
		Method: http.MethodPost, URL: to.node.batch, Host: to.node.batch.Host,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: h, Body: body(), ContentLength: int64(len(a.body)),
		GetBody: func() (io.ReadCloser, error) { return body(), nil },
	}).WithContext(ctx)
	resp, err := c.roundTrip(req)
	if err != nil {
		if a.closedUnused {
			err = errStopped
		}
		return &response{err: err}
	}
	defer resp.Body.Close()
	if v, err := strconv.ParseUint(resp.Header.Get(api.HeaderSlotMap), 10, 64); err == nil {
		c.dir.refreshIfOlder(v)
	}
	r := &response{buf: buffers.Get().(*bytes.Buffer)}
	r.buf.Reset()
	if err := readBody(r.buf, resp); err != nil {
		r.err = err
		return r
	}
	if resp.StatusCode != http.StatusOK {
		r.problem = parseProblem(resp, r.buf.Bytes())
		return r
	}
	r.reply, r.err = api.DecodeReply(r.buf.Bytes())
	return r
}

// plainBody returns the body as a type that net/http recognizes, so that it sends the headers and body in one
// write. Use it with guardConnection.
func (a *attempt) plainBody() io.ReadCloser { return io.NopCloser(bytes.NewReader(a.body)) }

// guardConnection returns a context that calls start when the request gets a connection. If the
// attempt was stopped, it closes the connection. This works only with the client's own transport:
// others may not report connections, or may share them between requests (HTTP/2).
//
// An idle connection may turn out to be closed before anything was written. Then the batch still
// counts as sent.
func (a *attempt) guardConnection(ctx context.Context, cancel context.CancelFunc) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if !a.start() {
			a.closedUnused = true
			cancel() // so that net/http does not try another connection
			got.Conn.Close()
		}
	}})
}

// guardedBody returns a body for use with a custom transport. It calls start on the first read, and fails if
// the attempt was stopped.
func (a *attempt) guardedBody() io.ReadCloser { return &guardedBody{attempt: a, rest: a.body} }

type guardedBody struct {
	attempt *attempt
	started bool
	rest    []byte
}

func (b *guardedBody) Read(p []byte) (int, error) {
	if !b.started && !b.attempt.start() {
		return 0, errStopped
	}
	b.started = true
	if len(b.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

func (b *guardedBody) Close() error { return nil }

// start marks the batch as sent. It returns false if the attempt was stopped and must not send anything.
func (a *attempt) start() bool {
	b := a.batch
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	if !a.mustNotSend && b.progress == unsent {
		b.progress = sent
	}
	return !a.mustNotSend
}

// end records how the attempt went. refused means that the store confirmed it did not apply the batch. err
// may be nil.
func (a *attempt) end(refused bool, err error) {
	b := a.batch
	b.sender.mu.Lock()
	a.mustNotSend, b.attempt = true, nil
	if refused && b.progress == sent {
		b.progress = unsent
	}
	b.sender.mu.Unlock()
	if err != nil {
		b.recordError(err)
	}
}
