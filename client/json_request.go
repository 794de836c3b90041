package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// jsonRequest is a request to the JSON API.
type jsonRequest struct {
	transport.Request
	timeout    time.Duration // of one attempt
	policyPath string        // path of the policy that the request is about, or ""
	err        error         // an invalid argument; fail with this error instead of sending

	removesUnnamed bool           // a second attempt might remove the layer beneath
	layer          api.OverrideID // from [Kind] and [Action]; only removals use it
	terms          terms          // from options; only [Client.PutOverride] uses them

	onceMaybeApplied any // if set, the body of the attempts after one that may have been applied

	maybeApplied bool // one of the attempts so far may have been applied
}

func newJSONRequest(method, path string, opts ...PolicyOption) *jsonRequest {
	req := &jsonRequest{
		Request: transport.Request{Method: method, Path: path, Query: url.Values{}, Header: http.Header{}},
		timeout: transport.AttemptTimeout,
	}
	for _, o := range opts {
		o(req)
	}
	return req
}

// getAndDecode is like [sendAndDecode], for a GET request without parameters.
func getAndDecode[T any](ctx context.Context, c *Client, path string) (T, error) {
	return sendAndDecode[T](ctx, c, newJSONRequest(http.MethodGet, path))
}

// sendAndDecode is like [Client.sendWithRetries], and decodes the answer as a T.
func sendAndDecode[T any](ctx context.Context, c *Client, req *jsonRequest) (answer T, err error) {
	req.Result = &answer
	err = c.sendWithRetries(ctx, req)
	return answer, err
}

// sendWithRetries sends req, and retries until it gets a final answer or ctx ends. A retry may be rejected because
// an earlier attempt was applied; see unknownIfMaybeApplied. Only a change to a policy can take effect twice; see
// retryOnConflict.
func (c *Client) sendWithRetries(ctx context.Context, req *jsonRequest) (err error) {
	if c.closed.Load() {
		return errClientClosed
	}
	if req.err != nil {
		return req.err
	}
	if req.terms != (terms{}) {
		return invalidRequest("the options ExpiresIn, Until and Then only work with SetPlan, Ban and PutOverride")
	}
	if req.layer.IsNamed() {
		return invalidRequest("the options Kind and Action only work with DeleteOverride and its variants")
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	hasCondition := req.Header.Get("If-Match") != "" || req.Header.Get("If-None-Match") != ""
	if req.policyPath != "" && !req.ChangesNothing() && !hasCondition {
		err = c.retryOnConflict(ctx, req)
	} else {
		err = c.retryOnNodes(ctx, req)
	}
	if req.policyPath != "" && !req.ChangesNothing() {
		c.repeater.ForgetAll(c.clock.Now())
		c.logWarnings(req)
	}
	return unknownIfMaybeApplied(req.maybeApplied, err)
}

// retryOnNodes sends req to one node after another until one gives a final answer or ctx ends.
func (c *Client) retryOnNodes(ctx context.Context, req *jsonRequest) error {
	var failures transport.Failures
	var wait backoff.Backoff
	for {
		for _, node := range c.dir.Nodes() {
			err := c.sendOnce(ctx, node, req)
			if err == nil || isProblem(err) && transport.IsPermanentAtNode(err) {
				return toClientError(err)
			}
			// If time ran out during this attempt, an earlier explanation from a node is more useful than the timeout. So is any
			// earlier cause, unless the request may have been applied.
			if earlier := failures.Err(); ctx.Err() == nil || earlier == nil || req.maybeApplied && !isProblem(earlier) {
				failures.Add(node, err)
			}
			if req.outOfTime(ctx) {
				break
			}
		}
		if req.ChangesNothing() && transport.IsPermanentAtNode(failures.Err()) { // retrying won't help on any node
			return toClientError(failures.Err())
		}
		if !req.outOfTime(ctx) {
			_ = backoff.Sleep(ctx, wait.Next(0)) // outOfTime notices if ctx ends
		}
		if req.outOfTime(ctx) {
			break
		}
	}
	timeout := newError(ErrUnavailable, failures.Err(), cmp.Or(c.stopErr(ctx), context.DeadlineExceeded))
	timeout.unreachable = failures.Silent
	return timeout
}

// sendOnce makes one attempt, and updates req.maybeApplied.
func (c *Client) sendOnce(ctx context.Context, node *transport.Node, req *jsonRequest) error {
	attempt, cancel := context.WithTimeout(ctx, req.timeout)
	defer cancel()
	if req.maybeApplied && req.onceMaybeApplied != nil {
		req.JSON = req.onceMaybeApplied
	}
	maybeApplied, err := node.Do(attempt, &req.Request)
	req.maybeApplied = req.maybeApplied || maybeApplied
	switch p, responded := errors.AsType[*api.Problem](err); {
	case responded && p.Code == api.Draining:
		c.dir.RefreshSoon() // the node is stopping or was removed, but may know others
	case err != nil && !responded && ctx.Err() == nil:
		node.MarkUnhealthy(err)
	}
	return err
}

// minAttemptTime is the time that must be left to retry a write. With less, the attempt would be cut off, and
// its outcome would be unknown.
const minAttemptTime = 100 * time.Millisecond

// outOfTime reports whether it is too late for another attempt.
func (req *jsonRequest) outOfTime(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !req.ChangesNothing() && time.Until(deadline) < minAttemptTime
}

// slowAttemptTimeout limits one attempt at a slow request, such as a membership change. It exceeds the 5 s that a
// node may take, because starting over would take even longer.
const slowAttemptTimeout = 6 * time.Second

// escapeDots keeps the names "." and ".." from being cleaned out of a URL path.
func escapeDots(name string) string { return strings.ReplaceAll(name, ".", "%2E") }
