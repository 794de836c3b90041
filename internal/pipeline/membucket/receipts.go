package membucket

import (
	"sync/atomic"

	"github.com/rlstore/rlstore/internal/wire"
)

// receipts issues the receipts for the takes from one allowance, which differ only in their cost. It is safe for
// concurrent use.
type receipts struct {
	charge      wire.Charge // except for its Cost
	policy, key string      // policy is [wire.LimitSet.Policy]

	first atomic.Pointer[issued] // most takes have the same cost, so they needn't allocate
}

type issued struct {
	cost    int64
	receipt wire.Receipt
	text    string
}

// forNothing has the receipts for takes that were neither charged nor recorded, by source.
var forNothing = func() (all [wire.FromOverflow + 1]receipts) {
	for source := range all {
		all[source].charge.Source = wire.Source(source)
	}
	return
}()

// forNothingIf returns receipts for nothing, or nil if the key has no meters.
func forNothingIf(metered bool, source wire.Source) *receipts {
	if !metered {
		return nil
	}
	return &forNothing[source]
}

// leaseReceipts returns the receipts for the takes from a lease, or nil. They name the rows of the lease itself.
func leaseReceipts(res *wire.Result, policy, key string) *receipts {
	if res.Receipt == "" {
		return nil
	}
	charge, _ := res.Receipt.Charge() // a damaged one stands for nothing
	return &receipts{charge: charge, policy: policy, key: key}
}

func (r *receipts) issue(cost int64) issued {
	if !r.charge.Charged && !r.charge.Recorded {
		cost = 0
	}
	first := r.first.Load()
	if first != nil && first.cost == cost {
		return *first
	}
	charge := r.charge
	charge.Cost = cost
	receipt := charge.Receipt(r.policy, r.key)
	result := issued{cost, receipt, receipt.Text()}
	if first == nil {
		r.first.Store(new(result))
	}
	return result
}

// hasIssued reports whether a receipt with this charge came from r, which may be nil.
func (r *receipts) hasIssued(c *wire.Charge) bool {
	return r != nil && c.Source == r.charge.Source && c.At == r.charge.At
}

// Receipt returns the receipt of the operation that d has decided, or "".
func (d *Decision) Receipt(op *wire.Op) wire.Receipt {
	if d.receipts == nil || op.Kind != wire.Take || !op.WantsReceipt {
		return ""
	}
	return d.receipts.issue(op.Cost).receipt
}

// ReceiptText is like [Decision.Receipt] for a take of this cost, but returns [wire.Receipt.Text].
func (d *Decision) ReceiptText(cost int64) string {
	if d.receipts == nil {
		return ""
	}
	return d.receipts.issue(cost).text
}
