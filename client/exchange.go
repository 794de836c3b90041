package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxResponseBytes is the largest response body that the client reads.
	maxResponseBytes = api.MaxBody
	// minAttemptTime is the time that must be left to retry a write. With less, the attempt would be cut off, and
	// its outcome would be unknown.
	minAttemptTime = 100 * time.Millisecond
)

// readBody reads the body of a response.
func readBody(buf *bytes.Buffer, resp *http.Response) error {
	if n := resp.ContentLength; n > 0 && n <= maxResponseBytes {
		buf.Grow(int(n) + bytes.MinRead)
	}
	n, err := buf.ReadFrom(io.LimitReader(resp.Body, maxResponseBytes+1))
	if err == nil && n > maxResponseBytes {
		err = fmt.Errorf("the response is larger than %d bytes", maxResponseBytes)
	}
	return err
}

// readError reads an unsuccessful response, and returns its error.
func readError(resp *http.Response) error {
	var buf bytes.Buffer
	if err := readBody(&buf, resp); err != nil {
		return newError(ErrUnavailable, err, nil)
	}
	return problemError(parseProblem(resp, buf.Bytes()))
}

// parseProblem returns the problem in an unsuccessful response. A response without a problem document comes from
// an intermediary such as a proxy. Its outcome is unknown, unless the status blames the request.
func parseProblem(resp *http.Response, body []byte) *api.Problem {
	p := new(api.Problem)
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if media != api.MediaProblem || json.Unmarshal(body, p) != nil || p.Code == "" {
		code := api.OutcomeUnknown
		switch s := resp.StatusCode; {
		case bytes.Contains(body, []byte("HTTP request to an HTTPS server")): // sent by net/http
			return api.NewProblem(api.InvalidRequest, "this node uses TLS; use https://%s", resp.Request.URL.Host)
		case s == http.StatusUnauthorized:
			code = api.Unauthorized
		case s == http.StatusForbidden:
			code = api.Forbidden
		case s == http.StatusNotFound:
			code = api.NotFound
		case s == http.StatusTooManyRequests:
			code = api.TooManyRequests
		case s >= 300 && s < 400:
			code = api.InvalidRequest
			body = []byte("redirects are not followed; use the final address as the endpoint: " + resp.Header.Get("Location"))
		case s >= 400 && s < 500:
			code = api.InvalidRequest
		}
		p = api.NewProblem(code, "%s responded with %s: %.200q", resp.Request.URL.Host, resp.Status, body)
	}
	if p.Outcome != api.NotApplied && p.Outcome != api.Unknown {
		p.Outcome = p.Code.Info().Outcome
	}
	if s, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16); err == nil {
		p.RetryAfter = time.Duration(s) * time.Second
	}
	return p
}

// exchange is a request to the JSON API, and its answer.
type exchange struct {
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

func newExchange(method, path string, opts ...PolicyOption) *exchange {
	x := &exchange{method: method, path: path, query: url.Values{}}
	for _, o := range opts {
		o(x)
	}
	return x
}

// changesNothing reports whether the request only reads.
func (x *exchange) changesNothing() bool { return x.readOnly || x.method == http.MethodGet }

// send sends the request to one node. It returns only errors of this package.
func (x *exchange) send(ctx context.Context, c *Client, to *endpoint) error {
	if err := ctx.Err(); err != nil {
		return newError(ErrUnavailable, nil, err)
	}
	// Without a connection, nothing was sent. But a custom transport may not report its connections.
	var traced, connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { traced.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	req, err := x.newRequest(ctx, to)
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
	if x.result == nil {
		return nil
	}
	if err := json.Unmarshal(buf.Bytes(), x.result); err != nil {
		kind := ErrOutcomeUnknown
		if x.changesNothing() {
			kind = ErrInvalidRequest // the endpoint is wrong
		}
		return newError(kind, &notANodeError{req.URL.Redacted(), err}, nil)
	}
	return nil
}

func (x *exchange) newRequest(ctx context.Context, to *endpoint) (*http.Request, error) {
	body, media := x.yaml, api.MediaYAML
	if x.body != nil {
		var err error
		if body, err = json.Marshal(x.body); err != nil {
			return nil, err
		}
		media = api.MediaJSON
	}
	u := to.base.JoinPath(x.path)
	u.RawQuery = x.query.Encode()
	req, err := http.NewRequestWithContext(ctx, x.method, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if x.snapshot != nil {
		media, req.ContentLength = api.MediaSnapshot, x.size
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(x.snapshot, 0, x.size)), nil }
		req.Body, _ = req.GetBody()
	}
	req.Header.Set("Accept", api.MediaJSON)
	if body != nil || x.snapshot != nil {
		req.Header.Set("Content-Type", media)
	}
	if x.ifMatch != 0 {
		req.Header.Set("If-Match", `"`+strconv.FormatUint(x.ifMatch, 10)+`"`)
	}
	if x.ifNew {
		req.Header.Set("If-None-Match", "*")
	}
	if x.author != "" {
		req.Header.Set(api.HeaderAuthor, x.author)
	}
	if d, ok := ctx.Deadline(); ok {
		// This makes the node stop looking for a leader in time to tell us that nothing was applied.
		req.Header.Set(api.HeaderTimeout, max(time.Until(d), time.Millisecond).Round(time.Millisecond).String())
	}
	return req, nil
}
