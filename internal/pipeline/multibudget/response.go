package multibudget

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// Result is the result of one budget.
type Result struct {
	wire.Result
	Set *wire.LimitSet // nil if the result has no limits
}

// Response has a result for each budget of a request, with the request's own first.
type Response []Result

// Read decodes the response to the next request of a reply. That request has n budgets. Read reuses the memory of resp.
func (resp *Response) Read(reply *wire.Reply, n int) error {
	*resp = slices.Grow((*resp)[:0], n)[:n]
	for i := range *resp {
		r := &(*resp)[i]
		if ok, err := reply.Next(&r.Result); !ok {
			return cmp.Or(err, fmt.Errorf("the reply has only %d results", reply.N))
		}
		r.Set = nil
		if r.Status.HasLimits() {
			r.Set = &reply.Sets[r.SetIndex]
		}
	}
	return nil
}

// Failure returns the result that says why the request has failed, or nil. If one budget fails, all do, and the others
// may repeat its error. So a failure doesn't show which budget is at fault.
func (resp Response) Failure() *Result {
	for i := range resp {
		if resp[i].Status == wire.StatusError {
			return &resp[i]
		}
	}
	return nil
}

// Summary is what a response says about the request as a whole.
type Summary struct {
	Top        int    // index of the budget that the top of the response describes; see tightness.go
	WaitUS     uint64 // the longest of all budgets
	Refunded   int64  // the most that any budget got
	Shadowed   bool   // a limit that isn't enforced would have denied the request
	ShadowedBy string // that limit, if any budget was charged
}

// Summarize prepares a response for its caller. It must not have a failure. Summarize also clears the waits of exempt
// keys; see [wire.Result.ClearRetriesIfExempt].
func (resp Response) Summarize() (s Summary) {
	var shadowedBy string
	charged := false
	for i := range resp {
		r := &resp[i]
		if r.Set == nil {
			continue
		}
		r.ClearRetriesIfExempt(r.Set)
		if i > 0 && r.tightness().exceeds(resp[s.Top].tightness()) {
			s.Top = i
		}
		s.WaitUS, s.Refunded = max(s.WaitUS, r.WaitUS), max(s.Refunded, r.Refunded)
		s.Shadowed = s.Shadowed || r.Shadowed
		limit, paid := r.shadow()
		shadowedBy, charged = cmp.Or(shadowedBy, limit), charged || paid
	}
	if charged {
		s.ShadowedBy = shadowedBy
	}
	return s
}

// shadow returns the limit of a budget that would have denied an allowed request, or "", and whether the budget was
// charged.
func (r *Result) shadow() (limit string, charged bool) {
	if !r.Shadowed {
		return "", r.Set.Enforcement != wire.EnforceOff
	}
	if i := r.ShadowedBy(r.Set); i >= 0 {
		return r.Set.Limits[i].Name, true
	}
	return r.Set.Limits[r.BindingIndex].Name, false
}

// Receipt returns one text for the receipts of all budgets, or "" if none has any.
func (resp Response) Receipt() string {
	if len(resp) == 1 {
		return resp[0].Receipt.Text()
	}
	var receipts [wire.MaxBudgets]wire.Receipt
	for i := range resp {
		receipts[i] = resp[i].Receipt
	}
	return wire.JoinReceipts(receipts[:len(resp)])
}
