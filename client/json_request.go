package client

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

// jsonRequest is a request to the JSON API, and its answer.
type jsonRequest struct {
	method, path string
	query        url.Values
	body         any         // sent as JSON, if not nil
	yaml         []byte      // sent instead of body, if not nil
	snapshot     io.ReaderAt // sent instead of body, if not nil
	size         int64       // of snapshot
	result       any         // the answer is decoded into this, if not nil

	author  string
	ifMatch uint64 // revision, or 0
	ifNew   bool   // fail if the object exists

	timeout    time.Duration // of one attempt; 0 means attemptTimeout
	readOnly   bool          // it changes nothing, although it is not a GET
	policyPath string        // path of the policy to change, or ""
	err        error         // an invalid argument; fail with this error instead of sending
}

func newJSONRequest(method, path string, opts ...PolicyOption) *jsonRequest {
	r := &jsonRequest{method: method, path: path, query: url.Values{}}
	for _, o := range opts {
		o(r)
	}
	return r
}

// changesNothing reports whether the request only reads.
func (r *jsonRequest) changesNothing() bool { return r.readOnly || r.method == http.MethodGet }

// send sends the request to one node. It returns only errors of this package.
func (r *jsonRequest) send(ctx context.Context, c *Client, to *endpoint) error {
	if err := ctx.Err(); err != nil {
		return newError(ErrUnavailable, nil, err)
	}
	// Without a connection, nothing was sent. But a custom transport may not report its connections.
	var traced, connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { traced.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	req, err := r.httpRequest(ctx, to)
	if err != nil {
		return newError(ErrInvalidRequest, err, nil)
	}
	resp, err := c.roundTrip(req)
	if err != nil && (c.ownHTTP || traced.Load()) && !connected.Load() {
		return newError(ErrUnavailable, err, nil)
	}
	if err != nil {
		return newError(ErrOutcomeUnknown, err, nil)
	}
	defer resp.Body.Close()
	var buf bytes.Buffer
	if err := readBody(&buf, resp); err != nil {
		return newError(ErrOutcomeUnknown, err, nil)
	}
	if resp.StatusCode >= 300 {
		return problemError(parseProblem(resp, buf.Bytes()))
	}
	if r.result == nil {
		return nil
	}
	if err := json.Unmarshal(buf.Bytes(), r.result); err != nil {
		kind := ErrOutcomeUnknown
		if r.changesNothing() {
			kind = ErrInvalidRequest // the endpoint is wrong
		}
		return newError(kind, &notANodeError{req.URL.Redacted(), err}, nil)
	}
	return nil
}

func (r *jsonRequest) httpRequest(ctx context.Context, to *endpoint) (*http.Request, error) {
	body, media := r.yaml, api.MediaYAML
	if r.body != nil {
		var err error
		if body, err = json.Marshal(r.body); err != nil {
			return nil, err
		}
		media = api.MediaJSON
	}
	u := to.base.JoinPath(r.path)
	u.RawQuery = r.query.Encode()
	req, err := http.NewRequestWithContext(ctx, r.method, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if r.snapshot != nil {
		media, req.ContentLength = api.MediaSnapshot, r.size
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(r.snapshot, 0, r.size)), nil }
		req.Body, _ = req.GetBody()
	}
	req.Header.Set("Accept", api.MediaJSON)
	if body != nil || r.snapshot != nil {
		req.Header.Set("Content-Type", media)
	}
	if r.ifMatch != 0 {
		req.Header.Set("If-Match", `"`+strconv.FormatUint(r.ifMatch, 10)+`"`)
	}
	if r.ifNew {
		req.Header.Set("If-None-Match", "*")
	}
	if r.author != "" {
		req.Header.Set(api.HeaderAuthor, r.author)
	}
	if d, ok := ctx.Deadline(); ok {
		// This makes the node stop looking for a leader in time to tell us that nothing was applied.
		req.Header.Set(api.HeaderTimeout, max(time.Until(d), time.Millisecond).Round(time.Millisecond).String())
	}
	return req, nil
}
