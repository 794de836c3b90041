package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/backoff"
)

// jsonRequest is a request to the JSON API.
type jsonRequest struct {
	transport.Request
	timeout    time.Duration // of one attempt
	policyPath string        // path of the policy to change, or ""
	err        error         // an invalid argument; fail with this error instead of sending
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

func getJSON[T any](ctx context.Context, c *Client, path string) (T, error) {
	return fetchJSON[T](ctx, c, newJSONRequest(http.MethodGet, path))
}

// fetchJSON is like [Client.doJSON], and returns an answer of type T.
func fetchJSON[T any](ctx context.Context, c *Client, req *jsonRequest) (answer T, err error) {
	req.Result = &answer
	_, err = c.doJSON(ctx, req)
	return answer, err
}

// doJSON sends req to the nodes in turn until one gives a final answer or ctx ends.
//
// All requests are safe to repeat, but a repeated one may fail because an earlier attempt was
// applied. maybeApplied says that this is possible.
func (c *Client) doJSON(ctx context.Context, req *jsonRequest) (maybeApplied bool, err error) {
	if c.closed.Load() {
		return false, errClientClosed
	}
	if req.err != nil {
		return false, req.err
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	attempts := jsonAttempts{c: c, req: req}
	var wait backoff.Backoff
	for !attempts.tryNodes(ctx) {
		if req.outOfTime(ctx) || backoff.Sleep(ctx, wait.Next(0)) != nil || req.outOfTime(ctx) {
			return attempts.maybeApplied, attempts.timeoutError(ctx)
		}
	}
	return attempts.maybeApplied, requestError(false, attempts.err)
}

// jsonAttempts tracks the attempts of one call of [Client.doJSON].
type jsonAttempts struct {
	c   *Client
	req *jsonRequest

	maybeApplied bool
	err          error    // from the last attempt
	refusal      error    // the last error that a node explained
	unreachable  []string // nodes that didn't respond
}

// tryNodes tries each node at most once. It reports whether a.err, which may be nil, is the final result.
func (a *jsonAttempts) tryNodes(ctx context.Context) (final bool) {
	allPermanent := a.req.ChangesNothing() // a read gives up if no retry can help at any node
	for _, node := range a.c.dir.Nodes() {
		if a.tryNode(ctx, node) {
			return true
		}
		allPermanent = allPermanent && transport.IsPermanent(a.err)
		if a.req.outOfTime(ctx) {
			break
		}
	}
	return allPermanent
}

// tryNode is like tryNodes, for one node.
func (a *jsonAttempts) tryNode(ctx context.Context, node *transport.Node) (final bool) {
	attemptCtx, cancel := context.WithTimeout(ctx, a.req.timeout)
	defer cancel()
	maybeApplied, err := node.Do(attemptCtx, &a.req.Request)
	a.maybeApplied, a.err = a.maybeApplied || maybeApplied, err
	a.unreachable = slices.DeleteFunc(a.unreachable, func(s string) bool { return s == node.String() })
	switch p, explained := errors.AsType[*api.Problem](err); {
	case err == nil, explained && transport.IsPermanent(p):
		return true
	case explained:
		a.refusal = p
		if p.Code == api.Draining {
			a.c.dir.RefreshSoon() // the node is stopping or was removed, but may know others
		}
	case ctx.Err() == nil:
		node.MarkUnhealthy(err)
		a.unreachable = append(a.unreachable, node.String())
	}
	return false
}

// timeoutError returns the error for a request that ended without a final result.
func (a *jsonAttempts) timeoutError(ctx context.Context) error {
	kind := ErrUnavailable
	if a.maybeApplied {
		kind = ErrOutcomeUnknown
	}
	err := newError(kind, cmp.Or(a.refusal, a.err), cmp.Or(a.c.stopReason(ctx), context.DeadlineExceeded))
	if noResponse, ok := errors.AsType[*transport.NoResponseError](err.cause); ok {
		noResponse.Nodes = append(noResponse.Nodes, a.unreachable...)
	} else {
		err.unreachable = a.unreachable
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

// orUnknown returns [ErrOutcomeUnknown] if an earlier attempt may have been applied and err is
// [ErrUnavailable] or one of kinds. For example, a repeated delete finds nothing.
func orUnknown(maybeApplied bool, err error, kinds ...error) error {
	if !maybeApplied {
		return err
	}
	for _, kind := range append(kinds, ErrUnavailable) {
		if errors.Is(err, kind) {
			return newError(ErrOutcomeUnknown, underlyingError(err), nil)
		}
	}
	return err
}
