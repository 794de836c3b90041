package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// BatchRequest is a request with a binary batch.
type BatchRequest struct {
	Body    []byte
	Forward bool     // the node may pass it on to the leader
	Traces  []string // traceparents

	// Begin is called just before the first byte of Body goes out, possibly several times, and even after
	// [Node.Send] has returned. If it returns false, nothing is sent, and the error is [ErrStopped].
	Begin func() bool
}

// ErrStopped means that [BatchRequest.Begin] has returned false.
var ErrStopped = errors.New("the callers are no longer waiting")

// Response is the response to a batch. One of its fields is set.
type Response struct {
	Reply   *wire.Reply // valid until [Response.Free]
	Problem *api.Problem
	Err     error

	buf *bytes.Buffer
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// newResponse returns a response with an empty buffer.
func newResponse() *Response { return &Response{buf: buffers.Get().(*bytes.Buffer)} }

// Free allows the memory of the reply to be reused.
func (r *Response) Free() {
	if r.buf != nil && r.buf.Cap() <= 1<<20 {
		r.buf.Reset()
		buffers.Put(r.buf)
	}
	r.buf, r.Reply = nil, nil
}

// Policies returns the policies that came with the reply or the problem.
func (r *Response) Policies() []wire.SetInfo {
	switch {
	case r.Reply != nil:
		return r.Reply.Sets
	case r.Problem != nil:
		return wire.SetsOf(r.Problem)
	}
	return nil
}

func (r *Response) tokenRejected() bool {
	return r.Problem != nil && r.Problem.Code == api.Unauthorized
}

// Send sends a batch over a stream if it can, and otherwise as an HTTP request. It waits for at most
// [AttemptTimeout].
func (n *Node) Send(ctx context.Context, b BatchRequest) *Response {
	ctx, cancel := context.WithTimeout(ctx, AttemptTimeout)
	defer cancel()
	canStream := n.t.ownsHTTP() && !b.Forward && len(b.Traces) == 0 // a frame has no headers
	if !canStream {
		r, _ := n.post(ctx, b)
		return r
	}
	if s := n.streams.get(); s != nil {
		if !b.Begin() {
			n.streams.put(s)
			return &Response{Err: ErrStopped}
		}
		// A stream keeps the token that it was opened with. A request can use a newer one.
		if r := n.exchange(ctx, s, b.Body); !r.tokenRejected() {
			return r
		}
	}
	r, streamOffered := n.post(ctx, b)
	if streamOffered {
		n.addStream()
	}
	return r
}

// post sends a batch as an HTTP request.
func (n *Node) post(ctx context.Context, b BatchRequest) (_ *Response, streamOffered bool) {
	req, err := n.newBatchRequest(ctx, b.Forward)
	if err != nil {
		return &Response{Err: err}, false
	}
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(&batchBody{begin: b.Begin, rest: b.Body}), nil }
	req.Body, _ = req.GetBody()
	req.ContentLength = int64(len(b.Body))
	if len(b.Traces) > 0 {
		req.Header.Set(api.HeaderTrace, b.Traces[0])
		req.Header.Set(api.HeaderTraces, strings.Join(b.Traces[1:], ","))
	}
	resp, err := n.t.roundTrip(req)
	if err != nil {
		return &Response{Err: err}, false
	}
	defer resp.Body.Close()
	r := newResponse()
	switch r.Err = readBody(r.buf, resp); {
	case r.Err != nil:
	case resp.StatusCode != http.StatusOK:
		r.Problem = parseProblem(resp, r.buf.Bytes())
	default:
		r.Reply, r.Err = wire.DecodeReply(r.buf.Bytes())
	}
	return r, resp.Header.Get("Upgrade") == wire.StreamProtocol
}

// newBatchRequest returns a request without a body for the route that takes binary batches.
func (n *Node) newBatchRequest(ctx context.Context, forward bool) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.base.JoinPath("/v1/take/batch").String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Content-Type": {api.MediaBatch}, "Accept": {api.MediaBatch}}
	if !forward {
		req.Header.Set(api.HeaderForward, "never")
	}
	return req, nil
}

// batchBody is the body of a request. It calls [BatchRequest.Begin] on the first read.
type batchBody struct {
	begin func() bool
	begun bool
	rest  []byte
}

func (b *batchBody) Read(p []byte) (int, error) {
	if b.begun = b.begun || b.begin(); !b.begun {
		return 0, ErrStopped
	}
	if len(b.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}
