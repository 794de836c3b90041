package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

// Test for these errors with errors.Is. errors.As with an [*api.Problem] returns
// the cluster's explanation, if there is one. If a context ended, the error also wraps
// [context.Canceled] or [context.DeadlineExceeded].
var (
	// ErrUnavailable means that the cluster did not decide in time. Nothing was applied.
	ErrUnavailable = errors.New("the cluster is unavailable, so nothing was applied")
	// ErrOutcomeUnknown means that the cluster may have applied the call, or may still do so.
	ErrOutcomeUnknown = errors.New("the outcome is unknown, so the request may have been applied")
	// ErrUnknownPolicy means that there is no policy with this name.
	ErrUnknownPolicy = errors.New("unknown policy")
	// ErrCostExceedsBurst means that the cost is larger than a limit's burst, so the take can never succeed.
	ErrCostExceedsBurst = errors.New("the cost exceeds the burst")
	// ErrInvalidRequest means that a key, a cost, a request id or an endpoint is invalid.
	ErrInvalidRequest = errors.New("invalid request")
	// ErrInvalidPolicy means that the policy is invalid. The [*api.Problem] lists the mistakes.
	ErrInvalidPolicy = errors.New("invalid policy")
	// ErrRequestIDReused means that the [RequestID] was already used for a different request.
	ErrRequestIDReused = errors.New("the request id was used for another request")
	// ErrCrossShard means that the keys of an atomic batch are in several shards.
	ErrCrossShard = errors.New("the keys of an atomic batch must be in one shard")
	// ErrRevisionConflict means that the policy is not at the revision passed to [IfMatch].
	ErrRevisionConflict = errors.New("the policy is at a different revision")
	// ErrConflict means that the cluster's state does not allow this change, for example to its members,
	// leaders or tokens. The [*api.Problem] says why.
	ErrConflict = errors.New("the cluster's state does not allow this")
	// ErrNeedsForce means that the cluster refused a change that would probably do harm, such as erasing a quota. The
	// [*api.Problem] says what to do instead. To make the change anyway, use [Force].
	ErrNeedsForce = errors.New("the change would probably do harm")
	// ErrUnauthorized means that the credentials are missing, wrong or not sufficient.
	ErrUnauthorized = errors.New("unauthorized")
	// ErrNotFound means that the named object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrAlreadySettled means that a reservation or a permit has already ended in a way that conflicts with the call,
	// for example when you cancel a committed reservation.
	ErrAlreadySettled = errors.New("already settled differently")
	// ErrPermitRequired means that the policy limits concurrency: use [Client.Acquire].
	ErrPermitRequired = errors.New("the policy limits concurrency and needs a permit")
	// ErrPermitLost means that the permit was released or may have expired. [Permit.KeepAlive] cancels its context
	// with this cause.
	ErrPermitLost = errors.New("the permit can no longer be used")
	// ErrClosed means that the client is closed. If [Client.Close] interrupted the call, the
	// error also wraps ErrUnavailable or ErrOutcomeUnknown.
	ErrClosed = errors.New("the client is closed")
)

// errClientClosed is the error of calls that start after [Client.Close].
var errClientClosed error = newError(ErrUnavailable, nil, ErrClosed)

// Each kind of failure has a function that turns it into the caller's error:
//
//	a batched call without a result   errorFromBatcher, which uses outageError
//	a node's problem                  errorFromProblem
//	a check, or a request that reads  toClientError
//	a request that writes             the same, and then unknownIfMaybeApplied

// clientError wraps one of the errors above, together with its causes.
type clientError struct {
	kind        error    // one of the errors above
	lastErr     error    // what went wrong in the last attempt, such as an [*api.Problem]; may be nil
	stopErr     error    // what ended the call, such as the error of its context; may be nil
	unreachable []string // nodes that don't respond
}

func newError(kind, lastErr, stopErr error) *clientError {
	return &clientError{kind: kind, lastErr: lastErr, stopErr: stopErr}
}

func (e *clientError) Error() string {
	why, complete := e.reason()
	if e.lastErr == nil && e.stopErr == context.DeadlineExceeded { // the cluster may be fine
		why = "the context's deadline passed before the cluster could respond" + e.unreachableNote()
		complete = true
	}
	switch {
	case e.kind != ErrUnavailable && e.kind != ErrOutcomeUnknown,
		e.kind == ErrUnavailable && errors.As(e, new(*connerr.TLSError)): // the cluster may be fine
		return "rlstore: " + why
	case e.kind == ErrUnavailable && complete:
		return "rlstore: " + why + ", so nothing was applied"
	}
	return "rlstore: " + e.kind.Error() + ": " + why
}

var _ connerr.Reasoner = (*clientError)(nil)

func (e *clientError) Reason() string {
	why, _ := e.reason()
	return why
}

// reason returns the cause that is most useful to the reader. complete means that there is no need to add that the
// cluster is unavailable.
func (e *clientError) reason() (why string, complete bool) {
	var problem *api.Problem
	var noResponse *connerr.NoResponseError
	switch cause := cmp.Or(e.lastErr, e.stopErr, e.kind); {
	case errors.Is(e, ErrClosed):
		return ErrClosed.Error(), true
	case errors.Is(e, context.Canceled):
		return "the call was canceled", true
	case errors.Is(cause, connerr.ErrMostFailTLS):
		return cause.Error(), true
	case errors.As(e, &noResponse):
		return noResponse.Error(), true
	case errors.As(e, new(*connerr.TLSError)):
		return cause.Error(), true
	case errors.As(e, &problem):
		why = cmp.Or(problem.Detail, problem.Title)
		if e.kind == ErrOutcomeUnknown && problem.Outcome == api.NotApplied {
			why += " (this error came from a retry, not the first attempt)"
		}
	case cause == context.DeadlineExceeded:
		why = "timed out"
	default:
		why = cause.Error()
	}
	return why + e.unreachableNote(), false
}

func (e *clientError) unreachableNote() string {
	if len(e.unreachable) == 0 {
		return ""
	}
	return "; no response from " + strings.Join(e.unreachable, ", ")
}

// Unwrap returns the parts of the error for errors.Is and errors.As.
func (e *clientError) Unwrap() []error {
	return slices.DeleteFunc([]error{e.kind, e.lastErr, e.stopErr}, func(err error) bool { return err == nil })
}

// withKind returns an error with the causes of err, but of a different kind.
func withKind(kind, err error) *clientError {
	if e, ok := errors.AsType[*clientError](err); ok {
		return &clientError{kind, e.lastErr, e.stopErr, e.unreachable}
	}
	return newError(kind, err, nil)
}

// unknownIfMaybeApplied turns the error of a JSON request into [ErrOutcomeUnknown] if one of its attempts may have
// been applied. A rejected retry says nothing about that attempt, which may even be the cause: for example, a repeated
// delete finds nothing. The exception is an invalid policy, which is rejected on every attempt.
func unknownIfMaybeApplied(maybeApplied bool, err error) error {
	if err == nil || !maybeApplied || errors.Is(err, ErrInvalidPolicy) {
		return err
	}
	return withKind(ErrOutcomeUnknown, err)
}

// errorFromBatcher returns the error for an item that has no result.
func (c *Client) errorFromBatcher(f *batcher.Failure) error {
	stopErr := f.StopErr
	if stopErr != nil && c.tasks.Context().Err() != nil {
		stopErr = ErrClosed
	}
	switch {
	case f.MaybeApplied:
		return c.outageError(ErrOutcomeUnknown, f.LastErr, stopErr)
	case f.Rejection != nil:
		return errorFromProblem(f.Rejection)
	}
	return c.outageError(ErrUnavailable, f.LastErr, stopErr)
}

// outageError is like newError for a shard, but also names the nodes that don't respond. If the call was never sent,
// lastErr may be that of another call.
func (c *Client) outageError(kind, lastErr, stopErr error) error {
	if p, ok := errors.AsType[*api.Problem](lastErr); ok && kind == ErrUnavailable && p.Outcome != api.NotApplied {
		lastErr = api.NewProblem(api.NoLeader, "the shard's leader has not confirmed earlier calls")
	}
	if leader, ok := errors.AsType[*connerr.NoResponseError](lastErr); ok {
		refreshErr := c.dir.RefreshError()
		if errors.As(refreshErr, new(*connerr.NoResponseError)) { // it names all nodes
			return newError(kind, refreshErr, stopErr)
		}
		if refreshErr == nil { // other nodes respond
			lastErr = fmt.Errorf("the leader at %s is not responding, and no other node has taken over yet",
				leader.Nodes[0])
		}
	}
	e := newError(kind, lastErr, stopErr)
	e.unreachable = c.dir.Unreachable()
	return e
}

// errorFromAttempt converts the results of a [transport.Node.Do] that is not retried. It returns nil if err is nil.
func errorFromAttempt(maybeApplied bool, err error) error {
	return unknownIfMaybeApplied(maybeApplied, toClientError(err))
}

// toClientError converts the error of a request, or of one of package api's Check functions. It assumes that nothing
// was applied, unless a node's problem says otherwise. It returns nil if err is nil.
func toClientError(err error) error {
	switch {
	case err == nil:
		return nil
	case isProblem(err):
		return errorFromProblem(api.AsProblem(err))
	case errors.As(err, new(*transport.NotANodeError)): // the endpoint is wrong
		return newError(ErrInvalidRequest, err, nil)
	}
	return newError(ErrUnavailable, err, nil)
}

// isProblem reports whether err includes an explanation from a node.
func isProblem(err error) bool { return errors.As(err, new(*api.Problem)) }

// errorFromProblem returns the error for a problem.
func errorFromProblem(p *api.Problem) error {
	kind := errorsByCode[p.Code]
	switch {
	case kind != nil:
	case p.Outcome == api.NotApplied:
		kind = ErrUnavailable
	default:
		kind = ErrOutcomeUnknown
	}
	return newError(kind, p, nil)
}

// invalidRequest returns an [ErrInvalidRequest] with a problem, as if the cluster had rejected the call.
func invalidRequest(format string, args ...any) error {
	return errorFromProblem(api.NewProblem(api.InvalidRequest, format, args...))
}

// errorsByCode maps problem codes to errors. Other codes only say whether the call was applied.
var errorsByCode = map[api.Code]error{
	api.InvalidRequest:       ErrInvalidRequest,
	api.KeyRequired:          ErrInvalidRequest,
	api.MethodNotAllowed:     ErrInvalidRequest,
	api.PayloadTooLarge:      ErrInvalidRequest,
	api.UnsupportedMediaType: ErrInvalidRequest,
	api.Unauthorized:         ErrUnauthorized,
	api.Forbidden:            ErrUnauthorized,
	api.UnknownPolicy:        ErrUnknownPolicy,
	api.NotFound:             ErrNotFound,
	api.RevisionConflict:     ErrRevisionConflict,
	api.Conflict:             ErrConflict,
	api.NeedsForce:           ErrNeedsForce,
	api.InvalidPolicy:        ErrInvalidPolicy,
	api.CostExceedsBurst:     ErrCostExceedsBurst,
	api.CrossShard:           ErrCrossShard,
	api.RequestIDReused:      ErrRequestIDReused,
	api.AlreadySettled:       ErrAlreadySettled,
	api.PermitRequired:       ErrPermitRequired,
}
