package localdecide

import (
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/wire"
)

// Answer is the result of a budget that this process has decided instead of the cluster.
type Answer struct {
	membucket.Decision
	set     *wire.LimitSet // only needed if no bucket has decided
	receipt wire.Receipt
}

// NewAnswer returns the answer for a decision about op. set may be nil if a bucket has decided.
func NewAnswer(d membucket.Decision, op *wire.Op, set *wire.LimitSet) Answer {
	return Answer{d, set, d.Receipt(op)}
}

// Describe writes the answer to res as a shard would, for an operation of this kind. It reuses res.Limits.
func (a *Answer) Describe(res *multibudget.Result, kind wire.Kind) {
	set := a.set
	hasNoBucket := a.Source == wire.FromOpen
	if hasNoBucket && set.Action == wire.Deny { // a client has seen it in this form already
		set = set.WithBlock()
	}
	res.Set = a.Decision.Describe(&res.Result, kind, set)
	res.Receipt = a.receipt
	if hasNoBucket && set.HasBlockLimit() && set.IsFromAction() {
		res.BindingIndex = len(res.Limits) - 1 // see [wire.LimitSet.WithBlock]
		wait := wire.CeilMicros(wire.DenyRetry)
		res.Limits[res.BindingIndex] = wire.LimitValues{RetryAfterUS: wait, ResetAfterUS: wait}
	}
}

// DescribeUnenforced is like [Answer.Describe] for a budget of a take that is [Unenforced]. set is from the catalog.
func DescribeUnenforced(res *multibudget.Result, set *wire.LimitSet, wantsReceipt bool) {
	a := Answer{Decision: membucket.Decision{Verdict: membucket.Allowed, Source: wire.FromOpen}, set: set}
	if wantsReceipt && (set.AllMeters() != nil || set.CreditLimit() >= 0) {
		a.receipt = wire.ReceiptForNothing
	}
	a.Describe(res, wire.Take)
}
