// Package multibudget lets the rest of the code treat a multi-budget request, and its response, as a single unit.
//
// A caller sends one request, which may list additional budgets in `also`, and receives one response. A batch, however,
// has one operation per budget, and its reply has one result per budget (see [wire.Budget]). Outside the state machine,
// only this package converts between the two forms:
//
//	Request  ─ Writer.Add ─►  operations  ─ Split, Requests ─►  one request at a time    batch.go
//	Summary  ◄─ Summarize ─   Response    ◄─ Read ─             results                  response.go
package multibudget

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Request is an operation with all its budgets.
type Request struct {
	wire.Op        // for its own budget; PolicyIndex and Budget are unused
	Policy  string // a name; "" for an operation on a hold
	Inline  string // limits instead of Policy, as in [wire.PolicyRef]

	Also     []api.Budget  // further budgets
	Receipts wire.Receipts // for a refund with Also: one for each budget, or nil
}

// Len returns the number of budgets, which is also the number of operations.
func (r *Request) Len() int { return 1 + len(r.Also) }

// BudgetAt returns the policy and key of a budget. The request's own has the index 0.
func (r *Request) BudgetAt(i int) api.Budget {
	if i == 0 {
		return api.Budget{Policy: r.Policy, Key: r.Key}
	}
	return r.Also[i-1]
}

// OpAt returns the operation for a budget, without its PolicyIndex. The request must have passed [Request.CheckAlso].
func (r *Request) OpAt(i int) wire.Op {
	op := r.Op
	if len(r.Also) == 0 {
		return op
	}
	op.Budget, op.Key = wire.Budget{Index: uint8(i), Count: uint8(r.Len())}, r.BudgetAt(i).Key
	if r.Receipts != nil {
		op.Receipt = r.Receipts[i]
	}
	return op
}

// SetReceipts gives a refund the receipts of its take.
func (r *Request) SetReceipts(receipts wire.Receipts) {
	if len(receipts) > 0 {
		r.Receipt, r.Receipts = receipts[0], receipts
	}
}

// CheckAlso returns a problem if the request has too many budgets, or if its receipts are for another number of them.
func (r *Request) CheckAlso() error {
	if err := wire.CheckAlso(len(r.Also)); err != nil {
		return err
	}
	return r.Receipts.CheckAlso(len(r.Also))
}

// Blame returns the problem of a request whose budget i has failed with err.
func Blame(i int, err error) *api.Problem {
	p := api.AsProblem(err)
	if i == 0 {
		return p
	}
	return api.NewProblem(p.Code, "also[%d]: %s", i-1, cmp.Or(p.Detail, p.Title))
}
