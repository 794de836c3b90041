package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

func getJSON[T any](ctx context.Context, c *Client, path string) (T, error) {
	return fetchJSON[T](ctx, c, newJSONRequest(http.MethodGet, path))
}

// fetchJSON is like [Client.doJSON], and returns an answer of type T.
func fetchJSON[T any](ctx context.Context, c *Client, req *jsonRequest) (answer T, err error) {
	req.result = &answer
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
	f := jsonAttempts{c: c, req: req}
	var wait backoff
	for !f.tryNodes(ctx) {
		if f.outOfTime(ctx) || sleep(ctx, wait.next(0)) != nil || f.outOfTime(ctx) {
			return f.maybeApplied, f.timeoutError(ctx)
		}
	}
	return f.maybeApplied, f.err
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

// tryNodes tries each node at most once. It reports whether f.err, which may be nil, is the final result.
func (f *jsonAttempts) tryNodes(ctx context.Context) (final bool) {
	allPermanent := f.req.changesNothing() // a read gives up if no retry can help at any node
	for _, e := range f.c.dir.all() {
		if f.tryNode(ctx, e) {
			return true
		}
		allPermanent = allPermanent && isPermanent(f.err)
		if !f.req.changesNothing() {
			f.maybeApplied = f.maybeApplied || errors.Is(f.err, ErrOutcomeUnknown)
		}
		if f.outOfTime(ctx) {
			break
		}
	}
	return allPermanent
}

// tryNode is like tryNodes, for one node.
func (f *jsonAttempts) tryNode(ctx context.Context, e *endpoint) (final bool) {
	attemptCtx, cancel := context.WithTimeout(ctx, cmp.Or(f.req.timeout, attemptTimeout))
	defer cancel()
	if f.err = f.req.send(attemptCtx, f.c, e); f.err == nil {
		return true
	}
	f.unreachable = slices.DeleteFunc(f.unreachable, func(s string) bool { return s == e.String() })
	if p, ok := errors.AsType[*api.Problem](f.err); ok {
		f.refusal = f.err
		if isPermanent(p) {
			return true
		}
		if p.Code == api.Draining {
			f.c.dir.startRefresh() // the node is stopping or was removed, but may know others
		}
	} else if ctx.Err() == nil {
		f.c.dir.markUnhealthy(e, f.err)
		f.unreachable = append(f.unreachable, e.String())
	}
	return false
}

// minAttemptTime is the time that must be left to retry a write. With less, the attempt would be cut off, and
// its outcome would be unknown.
const minAttemptTime = 100 * time.Millisecond

// outOfTime reports whether it is too late for another attempt.
func (f *jsonAttempts) outOfTime(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !f.req.changesNothing() && time.Until(deadline) < minAttemptTime
}

// timeoutError returns the error for a request that ended without a final result.
func (f *jsonAttempts) timeoutError(ctx context.Context) error {
	kind := ErrUnavailable
	if f.maybeApplied {
		kind = ErrOutcomeUnknown
	}
	err := newError(kind, underlyingError(cmp.Or(f.refusal, f.err)), cmp.Or(f.c.stopReason(ctx), context.DeadlineExceeded))
	if noResponse, ok := errors.AsType[*noResponseError](err.cause); ok {
		noResponse.nodes = append(noResponse.nodes, f.unreachable...)
	} else {
		err.unreachable = f.unreachable
	}
	return err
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
