// Package send sends a [check.Op] to a cluster, with the Go client or over HTTP, and converts the answer.
//
// As with the Go client, an error means that nothing was applied unless it wraps [client.ErrOutcomeUnknown].
package send

import (
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// Conclude adds the result of a request to op and its further budgets.
func Conclude(op *check.Op, a *oracle.Answer, err error) {
	for i, budget := range op.Budgets() {
		budget.Outcome = Outcome(err)
		if err == nil && op.Also != nil {
			budget.Answer = answerOfBudget(a, i)
		} else if err == nil {
			budget.Answer = a
		} else if p, ok := errors.AsType[*api.Problem](err); ok {
			budget.Code = p.Code
		}
	}
}

// Outcome returns what a caller knows after a request that returned err.
func Outcome(err error) check.Outcome {
	switch {
	case err == nil:
		return check.Done
	case errors.Is(err, client.ErrOutcomeUnknown):
		return check.Unknown
	}
	return check.NotApplied
}

// Retry calls try until it succeeds or fails permanently, at most attempts times. If it returns an error, that
// error covers all attempts.
func Retry(attempts int, try func(attempt int) (*oracle.Answer, error)) (*oracle.Answer, error) {
	var failures error
	for i := range attempts {
		a, err := try(i)
		if err == nil {
			return a, nil
		}
		failures = errors.Join(err, failures) // errors.As finds the latest problem
		if p, ok := errors.AsType[*api.Problem](err); ok && !p.Retryable {
			break
		}
	}
	return nil, failures
}

// holdID returns the bytes of the id of a reservation or a permit, or nil if it is invalid.
func holdID(text string) []byte {
	if id, err := wire.ParseReservation(text); err == nil {
		return id[:]
	}
	if id, err := wire.ParsePermit(text); err == nil {
		return id[:]
	}
	return nil
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// Batch returns a binary batch with these operations.
func Batch(ops ...*check.Op) *wire.Batch {
	b := &wire.Batch{Atomic: ops[0].Atomic != 0}
	for _, op := range ops {
		o := wire.Op{Kind: op.Kind, Cost: op.Cost, Costs: wire.NewCosts(op.Costs), RequestID: op.RequestID}
		if !op.Kind.ActsOnHold() {
			o.PolicyIndex, o.Key = b.AddPolicy(op.Policy), op.Key
		}
		if op.Hold != nil {
			id := wire.HoldID(op.Hold)
			o.Hold = &wire.HoldArgs{ID: id, TTLMS: op.TTLMS, Need: op.Need, CancelOnExpiry: op.CancelOnExpiry}
		}
		if op.Kind == wire.Sync {
			o.Instance = uint64(op.Client)
		}
		b.Add(o)
	}
	return b
}
