package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// attemptTimeout limits one request. By then, another node may be the leader. If the node was merely slow,
// the store recognizes the retry as a duplicate.
const attemptTimeout = 2 * time.Second

// attempt is one try at sending a batch.
//
// A caller that leaves is told "not applied" if its batch was not sent yet, and that must stay true. So it
// stops the attempt, and the attempt checks for that just before the first byte of the batch goes out.
type attempt struct {
	batch   *batch
	body    []byte
	stopped bool // guarded by sender.mu
}

var errStopped = errors.New("the callers are no longer waiting")

// response is the result of an attempt. One of reply, problem and err is set.
type response struct {
	reply   *wire.Reply // points into buf
	problem *api.Problem
	err     error
	buf     *bytes.Buffer
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// newResponse returns a response with an empty buffer.
func newResponse() *response { return &response{buf: buffers.Get().(*bytes.Buffer)} }

// free returns the buffer to the pool, which invalidates the reply.
func (r *response) free() {
	if r.buf != nil && r.buf.Cap() <= 1<<20 {
		r.buf.Reset()
		buffers.Put(r.buf)
	}
	r.buf, r.reply = nil, nil
}

func (r *response) tokenRejected() bool {
	return r.problem != nil && r.problem.Code == api.Unauthorized
}

// send sends the batch over a stream if it can, and otherwise as an HTTP request.
func (a *attempt) send(ctx context.Context, c *Client, to target) *response {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var traces []string
	if c.tracer != nil {
		traces = a.batch.traces()
	}
	canStream := c.ownHTTP && !to.forward && len(traces) == 0 // a frame has no headers
	if !canStream {
		r, _ := a.post(ctx, c, to, traces)
		return r
	}
	if s := to.node.streams.get(); s != nil {
		if !a.start() {
			to.node.streams.put(s)
			return &response{err: errStopped}
		}
		// A stream keeps the token that it was opened with. A request can use a newer one.
		if r := s.exchange(ctx, to.node, a.body); !r.tokenRejected() {
			return r
		}
	}
	r, streamOffered := a.post(ctx, c, to, nil)
	if streamOffered {
		c.addStream(to.node)
	}
	return r
}

// post sends the batch as an HTTP request.
func (a *attempt) post(ctx context.Context, c *Client, to target, traces []string) (_ *response, streamOffered bool) {
	req, err := newBatchRequest(ctx, to, a.newBody())
	if err != nil {
		return &response{err: err}, false
	}
	req.ContentLength, req.GetBody = int64(len(a.body)), func() (io.ReadCloser, error) { return a.newBody(), nil }
	if len(traces) > 0 {
		req.Header.Set(api.HeaderTrace, traces[0])
		req.Header.Set(api.HeaderTraces, strings.Join(traces[1:], ","))
	}
	resp, err := c.roundTrip(req)
	if err != nil {
		return &response{err: err}, false
	}
	defer resp.Body.Close()
	r := newResponse()
	switch r.err = readBody(r.buf, resp); {
	case r.err != nil:
	case resp.StatusCode != http.StatusOK:
		r.problem = parseProblem(resp, r.buf.Bytes())
	default:
		r.reply, r.err = wire.DecodeReply(r.buf.Bytes())
	}
	return r, resp.Header.Get("Upgrade") == wire.StreamProtocol
}

// newBatchRequest returns a request for the route that takes binary batches.
func newBatchRequest(ctx context.Context, to target, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.node.base.JoinPath("/v1/take/batch").String(), body)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {api.MediaBatch}, "Accept": {api.MediaBatch}}
	if !to.forward {
		req.Header.Set(api.HeaderForward, "never")
	}
	return req, nil
}

// requestBody is the body of a request. It starts its attempt on the first read.
type requestBody struct {
	attempt *attempt
	rest    io.Reader // nil until then
}

func (a *attempt) newBody() io.ReadCloser { return io.NopCloser(&requestBody{attempt: a}) }

func (b *requestBody) Read(p []byte) (int, error) {
	if b.rest == nil {
		if !b.attempt.start() {
			return 0, errStopped
		}
		b.rest = bytes.NewReader(b.attempt.body)
	}
	return b.rest.Read(p)
}

// start marks the batch as sent. It returns false if the attempt was stopped and must not send anything.
func (a *attempt) start() bool {
	b := a.batch
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	if !a.stopped && b.progress == unsent {
		b.progress = sent
	}
	return !a.stopped
}

// end records how the attempt went. refused means that the store confirmed it did not apply the batch. err
// may be nil.
func (a *attempt) end(refused bool, err error) {
	b := a.batch
	b.sender.mu.Lock()
	a.stopped, b.attempt = true, nil
	if refused && b.progress == sent {
		b.progress = unsent
	}
	b.sender.mu.Unlock()
	if err != nil {
		b.recordError(err)
	}
}
