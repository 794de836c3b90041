package transport

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

// NotANodeError means that the endpoint is not the base URL of a node.
type NotANodeError struct {
	Endpoint string
	Err      error
}

func (e *NotANodeError) Error() string {
	return e.Endpoint + " is not the base URL of an rlstore node: " + e.Err.Error()
}

func (e *NotANodeError) Unwrap() error { return e.Err }

// IsPermanentAtNode reports whether a retry on the same node would also fail.
func IsPermanentAtNode(err error) bool {
	var p *api.Problem
	if errors.As(err, &p) {
		return p.Outcome == api.NotApplied && !p.Retryable
	}
	return errors.As(err, new(*NotANodeError)) || errors.As(err, new(*connerr.TLSError))
}

// Failures summarizes the errors of a request that is sent to one node after another.
type Failures struct {
	Silent  []string // base URLs of the nodes whose last attempt got no response
	failTLS []*Node
	err     error
}

// Add records the error of an attempt.
func (f *Failures) Add(node *Node, err error) {
	f.Silent = slices.DeleteFunc(f.Silent, func(s string) bool { return s == node.String() })
	if errors.As(err, new(*connerr.NoResponseError)) {
		f.Silent = append(f.Silent, node.String())
	}
	if connerr.BlamesTLS(err) && !slices.Contains(f.failTLS, node) {
		f.failTLS = append(f.failTLS, node)
	}
	// A handshake that was only slow at first is no reason to go on trying.
	isOutdated := connerr.BlamesTLS(err) && len(f.Silent) == 0 && errors.As(f.err, new(*connerr.NoResponseError))
	if f.err == nil || isOutdated || usefulness(err) >= usefulness(f.err) {
		f.err = err
	}
}

// usefulness ranks errors. A node's explanation beats a connection error. A permanent error may concern only
// that node, so it counts only if all nodes have one.
func usefulness(err error) int {
	switch {
	case IsPermanentAtNode(err):
		return 0
	case errors.As(err, new(*api.Problem)):
		return 2
	}
	return 1
}

// Err returns the most useful error. If no node has responded, it names all of them.
func (f *Failures) Err() error {
	if noResponse, ok := errors.AsType[*connerr.NoResponseError](f.err); ok && len(f.Silent) > 0 {
		err := &connerr.NoResponseError{Nodes: f.Silent, Err: noResponse.Err}
		if len(f.failTLS) > len(f.Silent) {
			return fmt.Errorf("%w; %w", err, connerr.ErrMostFailTLS)
		}
		return err
	}
	return f.err
}

// parseProblem returns the problem in an unsuccessful response. A response without a problem document comes from
// an intermediary such as a proxy. Its outcome is unknown, unless the status blames the request.
func parseProblem(resp *http.Response, body []byte) *api.Problem {
	p := decodeProblem(body)
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if media != api.MediaProblem || p == nil {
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
			location := resp.Header.Get("Location")
			body = []byte("redirects are not followed; use the final address as the endpoint: " + location)
		case s >= 400 && s < 500:
			code = api.InvalidRequest
		}
		p = api.NewProblem(code, "%s responded with %s: %.200q", resp.Request.URL.Host, resp.Status, body)
	}
	if s, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16); err == nil {
		p.RetryAfter = time.Duration(s) * time.Second
	}
	return p
}

// decodeProblem decodes a problem document. It returns nil if body is something else.
func decodeProblem(body []byte) *api.Problem {
	p := new(api.Problem)
	if json.Unmarshal(body, p) != nil || p.Code == "" {
		return nil
	}
	if p.Outcome != api.NotApplied && p.Outcome != api.Unknown {
		p.Outcome = p.Code.Info().Outcome
	}
	return p
}
