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
	return requestJSON[T](ctx, c, newExchange(http.MethodGet, path))
}

// requestJSON is like [Client.request], and returns an answer of type T.
func requestJSON[T any](ctx context.Context, c *Client, x *exchange) (answer T, err error) {
	x.result = &answer
	_, err = c.request(ctx, x)
	return answer, err
}

// request sends x to the nodes in turn until one gives a final answer or ctx ends.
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
	f := failover{c: c, x: x}
	var wait backoff
	for !f.tryNodes(ctx) {
		if f.outOfTime(ctx) || sleep(ctx, wait.next(0)) != nil || f.outOfTime(ctx) {
			return f.maybeApplied, f.timeoutError(ctx)
		}
	}
	return f.maybeApplied, f.err
}

// failover tracks the attempts of one call of [Client.request].
type failover struct {
	c *Client
	x *exchange

	maybeApplied bool
	err          error    // from the last attempt
	refusal      error    // the last error that a node explained
	silent       []string // nodes that didn't respond
}

// tryNodes tries each node at most once. It reports whether f.err, which may be nil, is the final result.
func (f *failover) tryNodes(ctx context.Context) (final bool) {
	allPermanent := f.x.changesNothing() // a read gives up if no retry can help at any node
	for _, e := range f.c.dir.all() {
		if f.tryNode(ctx, e) {
			return true
		}
		allPermanent = allPermanent && isPermanent(f.err)
		if !f.x.changesNothing() {
			f.maybeApplied = f.maybeApplied || errors.Is(f.err, ErrOutcomeUnknown)
		}
		if f.outOfTime(ctx) {
			break
		}
	}
	return allPermanent
}

// tryNode is like tryNodes, for one node.
func (f *failover) tryNode(ctx context.Context, e *endpoint) (final bool) {
	attemptCtx, cancel := context.WithTimeout(ctx, cmp.Or(f.x.timeout, attemptTimeout))
	defer cancel()
	if f.err = f.x.send(attemptCtx, f.c, e); f.err == nil {
		return true
	}
	f.silent = slices.DeleteFunc(f.silent, func(s string) bool { return s == e.String() })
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
		f.silent = append(f.silent, e.String())
	}
	return false
}

// outOfTime reports whether it is too late for another attempt.
func (f *failover) outOfTime(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !f.x.changesNothing() && time.Until(deadline) < minAttemptTime
}

// timeoutError returns the error for a request that ended without a final result.
func (f *failover) timeoutError(ctx context.Context) error {
	kind := ErrUnavailable
	if f.maybeApplied {
		kind = ErrOutcomeUnknown
	}
	err := newError(kind, withoutKind(cmp.Or(f.refusal, f.err)), cmp.Or(f.c.stopReason(ctx), context.DeadlineExceeded))
	if noResponse, ok := errors.AsType[*noResponseError](err.cause); ok {
		noResponse.nodes = append(noResponse.nodes, f.silent...)
	} else {
		err.silent = f.silent
	}
	return err
}

// orUnknown turns err into [ErrOutcomeUnknown] if an earlier attempt may have been applied, and err says
// nothing about that attempt. This is true of [ErrUnavailable], and of the kinds that the attempt may have
// caused.
func orUnknown(maybeApplied bool, err error, kinds ...error) error {
	if !maybeApplied {
		return err
	}
	for _, kind := range append(kinds, ErrUnavailable) {
		if errors.Is(err, kind) {
			return newError(ErrOutcomeUnknown, withoutKind(err), nil)
		}
	}
	return err
}
