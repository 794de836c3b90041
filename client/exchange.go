package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxAnswer is the largest answer that the client reads.
	maxAnswer = api.MaxBody
	// minAttempt is the least time that another attempt at a change needs. A shorter one would be cut
	// off, and then the outcome would be unknown.
	minAttempt = 100 * time.Millisecond
)

// readBody reads the body of a response.
func readBody(buf *bytes.Buffer, resp *http.Response) error {
	if n := resp.ContentLength; n > 0 && n <= maxAnswer {
		buf.Grow(int(n) + bytes.MinRead)
	}
	n, err := buf.ReadFrom(io.LimitReader(resp.Body, maxAnswer+1))
	if err == nil && n > maxAnswer {
		err = fmt.Errorf("the response is larger than %d bytes", maxAnswer)
	}
	return err
}

// errorOf reads a response that is not a success.
func errorOf(resp *http.Response) error {
	var buf bytes.Buffer
	if err := readBody(&buf, resp); err != nil {
		return newError(ErrUnavailable, err, nil)
	}
	return problemError(problemOf(resp, buf.Bytes()))
}

// problemOf returns the problem of a response that is not a success. If it has no problem document,
// it comes from something in between, for example a proxy. Then the outcome is only known if the
// status blames the request.
func problemOf(resp *http.Response, body []byte) *api.Problem {
	p := new(api.Problem)
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if media != api.MediaProblem || json.Unmarshal(body, p) != nil || p.Code == "" {
		code := api.OutcomeUnknown
		switch s := resp.StatusCode; {
		case bytes.Contains(body, []byte("HTTP request to an HTTPS server")): // says Go
			return api.NewProblem(api.InvalidRequest, "http://%s speaks https, not http. Correct the endpoint", resp.Request.URL.Host)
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
	answer       any         // the answer is decoded into this, if not nil

	author  string
	ifMatch uint64 // revision, or 0
	ifNew   bool   // fail if the object exists

	timeout  time.Duration // of one attempt; 0 means attemptTimeout
	readOnly bool          // it changes nothing, although it is not a GET
	policy   string        // path of the policy to change, or ""
	err      error         // an invalid argument; fail with this error instead of sending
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
	// Without a connection, nothing was sent. The error alone does not always show this: it may be
	// that of the context.
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := x.newRequest(ctx, to)
	if err != nil {
		return newError(ErrInvalidRequest, err, nil)
	}
	resp, err := c.roundTrip(req)
	if err != nil && !connected.Load() {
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
		return problemError(problemOf(resp, buf.Bytes()))
	}
	if x.answer == nil {
		return nil
	}
	if err := json.Unmarshal(buf.Bytes(), x.answer); err != nil {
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
	at := to.base.JoinPath(x.path)
	at.RawQuery = x.query.Encode()
	req, err := http.NewRequestWithContext(ctx, x.method, at.String(), bytes.NewReader(body))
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
		// So the node stops looking for a leader in time to tell us that nothing was applied.
		req.Header.Set(api.HeaderTimeout, max(time.Until(d), time.Millisecond).Round(time.Millisecond).String())
	}
	return req, nil
}

func getJSON[T any](ctx context.Context, c *Client, path string) (T, error) {
	return requestJSON[T](ctx, c, newExchange(http.MethodGet, path))
}

// requestJSON is like [Client.request], and returns an answer of type T.
func requestJSON[T any](ctx context.Context, c *Client, x *exchange) (answer T, err error) {
	x.answer = &answer
	_, err = c.request(ctx, x)
	return answer, err
}

// request sends x to one node after the other until one gives a final answer or ctx ends.
//
// All requests are safe to repeat, but a repeated one may fail because an earlier attempt was
// applied. maybeApplied says that this is possible.
func (c *Client) request(ctx context.Context, x *exchange) (maybeApplied bool, err error) {
	if c.closed.Load() {
		return false, errClientClosed
	}
	if x.err != nil {
		return false, x.err
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	timeUp := func() bool {
		d, ok := ctx.Deadline()
		return ctx.Err() != nil || ok && !x.changesNothing() && time.Until(d) < minAttempt
	}
	var (
		wait    backoff
		refusal error    // the last one of a node that answered
		silent  []string // nodes that didn't answer
	)
	for {
		foreign := x.changesNothing() // no answer came from an rlstore node
		for _, e := range c.dir.all() {
			attempt, cancelAttempt := context.WithTimeout(ctx, cmp.Or(x.timeout, attemptTimeout))
			err = x.send(attempt, c, e)
			cancelAttempt()
			var p *api.Problem
			isProblem := errors.As(err, &p)
			if isProblem {
				refusal = err
			}
			silent = slices.DeleteFunc(silent, func(s string) bool { return s == e.String() })
			switch {
			case err == nil:
				return maybeApplied, nil
			case isProblem && p.Outcome == api.NotApplied && !p.Retryable:
				return maybeApplied, err
			case isProblem && p.Code == api.Draining:
				c.dir.startRefresh() // the node is stopping or was removed, but may know others
			case !isProblem && ctx.Err() == nil:
				c.dir.markUnhealthy(e, err)
				silent = append(silent, e.String())
			}
			foreign = foreign && isPermanent(err)
			if !x.changesNothing() {
				maybeApplied = maybeApplied || errors.Is(err, ErrOutcomeUnknown)
			} else if !foreign {
				err = newError(ErrUnavailable, withoutKind(err), nil)
			}
			if timeUp() {
				break
			}
		}
		if foreign {
			return maybeApplied, err
		}
		if timeUp() || sleep(ctx, wait.next(0)) != nil || timeUp() {
			kind := ErrUnavailable
			if maybeApplied {
				kind = ErrOutcomeUnknown
			}
			f := newError(kind, withoutKind(cmp.Or(refusal, err)), cmp.Or(c.stopReason(ctx), context.DeadlineExceeded))
			if noResponse := new(noResponseError); errors.As(f.cause, &noResponse) {
				noResponse.nodes = append(noResponse.nodes, silent...)
			} else {
				f.silent = silent
			}
			return maybeApplied, f
		}
	}
}
