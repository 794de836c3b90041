package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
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
