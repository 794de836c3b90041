package multibudget

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// A shard's errors are part of its replies, so their texts must be the same in all releases. This file adds the advice
// that they lack.

// Check is [wire.Op.Check] with advice.
func (r *Request) Check() error {
	if r.Kind == wire.Take && r.Cost == 0 { // that is how Unkey and gubernator peek
		return api.NewProblem(api.InvalidRequest, "cost is 0; it must be at least 1. To take nothing, use peek")
	}
	return r.Op.Check()
}

const ownRequestID = "; each take needs its own idempotency key, such as order-17:address and order-17:user"

// Problem is [wire.Result.Problem] with advice.
func (r *Result) Problem() *api.Problem { return WithAdvice(r.Result.Problem()) }

// WithAdvice returns a shard's problem with advice, or p itself if there is none to add.
func WithAdvice(p *api.Problem) *api.Problem {
	// Grants of credits have the same code, and advice of their own.
	isAboutRequestID := p.Code == api.RequestIDReused && strings.Contains(p.Detail, "the request_id ")
	hasAdvice := strings.Contains(p.Detail, ownRequestID) // an edge has it from its client
	if !isAboutRequestID || hasAdvice {
		return p
	}
	advised := *p
	advised.Detail += ownRequestID
	return &advised
}
