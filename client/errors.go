package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"github.com/rlstore/rlstore/api"
)

// Use errors.Is to find out which of these an error is. errors.As with an [*api.Problem] returns
// the store's explanation, if there is one. If a context ended, the error also wraps
// [context.Canceled] or [context.DeadlineExceeded].
var (
	// ErrUnavailable means that the store did not decide in time. Nothing was applied.
	ErrUnavailable = errors.New("rlstore is unavailable, so nothing was applied")
	// ErrOutcomeUnknown means that the store may have applied the call, or may still do so.
	ErrOutcomeUnknown = errors.New("rlstore may or may not have applied this")
	// ErrUnknownPolicy means that there is no policy with this name.
	ErrUnknownPolicy = errors.New("unknown policy")
	// ErrCostExceedsBurst means that the take can never succeed.
	ErrCostExceedsBurst = errors.New("the cost exceeds the burst")
	// ErrInvalidRequest means that a key, a cost, a request id or an endpoint is invalid.
	ErrInvalidRequest = errors.New("invalid request")
	// ErrInvalidPolicy means that the policy is invalid. The [*api.Problem] lists the mistakes.
	ErrInvalidPolicy = errors.New("invalid policy")
	// ErrRequestIDReused means that another request had the same request id.
	ErrRequestIDReused = errors.New("the request id was used for another request")
	// ErrCrossShard means that the keys of an atomic batch are in several shards.
	ErrCrossShard = errors.New("the keys of an atomic batch must be in one shard")
	// ErrRevisionConflict means that the policy is not at the revision of [IfMatch].
	ErrRevisionConflict = errors.New("the policy has another revision")
	// ErrConflict means that the cluster's state does not allow this change of members or
	// leaders. The [*api.Problem] says why.
	ErrConflict = errors.New("the cluster's state does not allow this")
	// ErrUnauthorized means that the credentials are missing, wrong or not sufficient.
	ErrUnauthorized = errors.New("unauthorized")
	// ErrNotFound means that the named object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrAlreadySettled means that a reservation or a permit has ended in another way.
	ErrAlreadySettled = errors.New("already settled in another way")
	// ErrPermitRequired means that the policy limits concurrency: use [Client.Acquire].
	ErrPermitRequired = errors.New("the policy limits concurrency and needs a permit")
	// ErrClosed means that the client is closed. If [Client.Close] interrupted the call, the
	// error also wraps ErrUnavailable or ErrOutcomeUnknown.
	ErrClosed = errors.New("the client is closed")
)

// errClientClosed is the error of calls that start after [Client.Close].
var errClientClosed error = newError(ErrUnavailable, nil, ErrClosed)

// failure is the type of all errors of this package.
type failure struct {
	kind    error        // one of the errors above
	problem *api.Problem // the store's last answer, or nil
	cause   error        // for example the error of a context, or nil
	silent  []string     // nodes that don't answer
}

// Error prefers the store's explanation, and omits what would repeat it.
func (f *failure) Error() string {
	text, cause := f.kind.Error(), f.cause
	var noResponse *noResponseError
	switch {
	case f.problem != nil:
		detail := cmp.Or(f.problem.Detail, f.problem.Title)
		if f.kind != ErrUnavailable && f.kind != ErrOutcomeUnknown {
			return detail
		}
		text += ": " + detail
		if errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, errBreaker) || errors.Is(cause, errNoNode) {
			cause = nil
		}
	case f.kind == ErrUnavailable && errors.Is(cause, ErrClosed):
		return ErrClosed.Error() + "; nothing was applied"
	case f.kind == ErrUnavailable && errors.Is(cause, context.Canceled):
		return "the call was canceled, so nothing was applied"
	case errors.As(cause, &noResponse):
		if f.kind == ErrUnavailable {
			return noResponse.Error() + ", so nothing was applied"
		}
		cause = noResponse
	}
	if cause != nil {
		text += ": " + cause.Error()
	}
	if len(f.silent) > 0 {
		text += "; no response from " + strings.Join(f.silent, ", ")
	}
	return text
}

// Unwrap returns the parts of the error for errors.Is and errors.As.
func (f *failure) Unwrap() []error {
	errs := []error{f.kind}
	if f.problem != nil {
		errs = append(errs, f.problem)
	}
	if f.cause != nil {
		errs = append(errs, f.cause)
	}
	return errs
}

// newError returns an error of the given kind. why and cause say what went wrong, and may be nil.
func newError(kind, why, cause error) *failure {
	f := &failure{kind: kind, cause: cause}
	if errors.As(why, &f.problem) || why == nil {
		return f
	}
	if cause == nil || errors.Is(why, cause) { // don't repeat the cause
		f.cause = why
	} else {
		f.cause = fmt.Errorf("%w; %w", why, cause)
	}
	return f
}

// notANodeError means that the endpoint is not the base URL of a node.
type notANodeError struct {
	at  string
	err error
}

// Error says which endpoint answered, and how.
func (e *notANodeError) Error() string {
	return e.at + " is not the base URL of an rlstore node: " + e.err.Error()
}

// Unwrap returns the reason.
func (e *notANodeError) Unwrap() error { return e.err }

// noResponseError means that nodes did not respond.
type noResponseError struct {
	nodes []string // base URLs
	err   error    // of one of them
}

// Error says why in plain words. The errors of package net repeat the address, and name functions.
func (e *noResponseError) Error() string {
	why := e.err
	var dns *net.DNSError
	var errno syscall.Errno
	var request *url.Error
	switch {
	case errors.Is(why, context.DeadlineExceeded):
		why = errors.New("timed out")
	case errors.As(why, &dns):
		why = fmt.Errorf("looking up %s: %s", dns.Name, dns.Err)
	case errors.As(why, &errno):
		why = errno
	case errors.As(why, &request):
		why = request.Err
	}
	return fmt.Sprintf("no node responds at %s (%v)", strings.Join(slices.Compact(slices.Sorted(slices.Values(e.nodes))), ", "), why)
}

// Unwrap returns the reason.
func (e *noResponseError) Unwrap() error { return e.err }

// isPermanent reports whether a retry at the same node would fail, too.
func isPermanent(err error) bool {
	var p *api.Problem
	if errors.As(err, &p) {
		return p.Outcome == api.NotApplied && !p.Retryable
	}
	var f *notANodeError
	var t *tlsError
	return errors.As(err, &f) || errors.As(err, &t)
}

// problemError returns the error for a problem.
func problemError(p *api.Problem) error {
	kind := kinds[p.Code]
	switch {
	case kind != nil:
	case p.Outcome == api.NotApplied:
		kind = ErrUnavailable
	default:
		kind = ErrOutcomeUnknown
	}
	return &failure{kind: kind, problem: p}
}

// checkError returns the error for a failed check of package api.
func checkError(err error) error {
	if err == nil {
		return nil
	}
	return problemError(api.AsProblem(err))
}

// kinds maps problem codes to errors. Other codes only say whether the call was applied.
var kinds = map[api.Code]error{
	api.InvalidRequest:       ErrInvalidRequest,
	api.MethodNotAllowed:     ErrInvalidRequest,
	api.PayloadTooLarge:      ErrInvalidRequest,
	api.UnsupportedMediaType: ErrInvalidRequest,
	api.Unauthorized:         ErrUnauthorized,
	api.Forbidden:            ErrUnauthorized,
	api.UnknownPolicy:        ErrUnknownPolicy,
	api.NotFound:             ErrNotFound,
	api.RevisionConflict:     ErrRevisionConflict,
	api.Conflict:             ErrConflict,
	api.InvalidPolicy:        ErrInvalidPolicy,
	api.CostExceedsBurst:     ErrCostExceedsBurst,
	api.CrossShard:           ErrCrossShard,
	api.RequestIDReused:      ErrRequestIDReused,
	api.AlreadySettled:       ErrAlreadySettled,
	api.PermitRequired:       ErrPermitRequired,
}

// withoutKind removes the kind from an error, for example [ErrOutcomeUnknown] if a request that
// changes nothing got no answer.
func withoutKind(err error) error {
	var f *failure
	if !errors.As(err, &f) {
		return err
	}
	if f.problem != nil {
		return f.problem
	}
	return f.cause
}
