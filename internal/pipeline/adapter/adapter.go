// Package adapter defines the interface that the Envoy and Redis front ends use to reach the cluster, so that they
// don't have to deal with batches or their encoding.
package adapter

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// Store decides the requests of an adapter. Both a node's limiter and the Go client provide one.
type Store interface {
	// Decide returns one result per request. Requests with the same key are applied in order. There is one exception:
	// if a batch has only takes, those served from memory come first.
	//
	// The Go client ignores who: the nodes apply the permissions and shares of its own access token.
	Decide(ctx context.Context, who Identity, requests []Request) []Result
}

// CheckFinder is implemented by the stores of Envoy's service, which hashes keys like /v1/check.
type CheckFinder interface {
	// FindCheck returns a policy's check, or nil if it has none. It needs no leader.
	FindCheck(ctx context.Context, policy string) (*api.Check, error)
}

// Identity is who sent a request.
type Identity interface {
	// Caller names it in shares and rankings.
	Caller() api.Caller
	// AdmitRole returns a problem if it lacks a role.
	AdmitRole(api.Role) *api.Problem
	// AdmitPolicy returns a problem if it may not use a policy.
	AdmitPolicy(name string) error
}

// Request is a take, peek, refund or reset.
type Request struct {
	Policy  string // a name, or the result of [wire.ExternalName]
	wire.Op        // Op.PolicyIndex is ignored
}

// Result describes the binding limit after a [Request]. If Err is not nil, ignore the rest.
type Result struct {
	Allowed          bool // for a peek: whether a take would be allowed
	Shadowed         bool // allowed only because the limit is not enforced
	Charged          bool // for a take without Overdraw: it has used up tokens
	Limit, Remaining int64
	Credits          bool // the key has credits and is not blocked, although Limit may be 0
	Overage          bool // the limit has overage, so it denies nothing
	Unenforced       bool // no limit denies anything: the policy is in shadow mode or off, or the key is exempt

	RetryAfter, ResetAfter wire.Span
	Window, Wait           time.Duration
	RememberFor            time.Duration // see [wire.Result.RememberMS]

	Receipt wire.Receipt // see [wire.Op.WantsReceipt]

	Err error
}

// Recorded reports whether a take counts as usage or may have spent credits. Only a refund with its receipt takes
// that back exactly.
func (r *Result) Recorded() bool {
	if r.Receipt == "" {
		return false
	}
	charge, _ := r.Receipt.Charge() // it comes from the cluster
	return charge.Recorded || charge.Charged && r.Credits
}

// FitKey turns any text into a valid key. It hashes the text only if it has to.
func FitKey(text string) string {
	if api.CheckKey(text) == nil {
		return text
	}
	return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text)))
}

// Consider is for a result whose tightest limit has overage. Call it with each limit that can deny, and r describes the tightest of those.
func (r *Result) Consider(limit, remaining int64, resetAfter wire.Span, window time.Duration) {
	if limit > 0 && (r.Overage || tokenmath.Tighter(remaining, limit, r.Remaining, r.Limit)) {
		r.Limit, r.Remaining, r.ResetAfter, r.Window, r.Overage = limit, remaining, resetAfter, window, false
	}
}
