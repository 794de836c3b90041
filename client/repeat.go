package client

import (
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
)

// repeatDenial answers an item with a cached denial, and reports whether it has.
func (call *clusterCall) repeatDenial(item *batcher.Item) bool {
	r := &call.client.repeater
	if !r.IsUsed() || item.Inline != "" || item.CheckAlso() != nil {
		return false
	}
	var resp [1]multibudget.Result
	for i := range item.Len() {
		b, op := item.BudgetAt(i), item.OpAt(i)
		if r.BeforeCluster(&localdecide.Budget{Policy: b.Policy, Key: b.Key}, &op, &resp[0]) {
			call.client.tallyRepeat(item, &resp[0])
			call.setResponse(item, resp[:])
			return true
		}
	}
	return false
}

// rememberDenial learns from the cluster's response to an item.
func (call *clusterCall) rememberDenial(item *batcher.Item, resp multibudget.Response) {
	r := &call.client.repeater
	if resp[0].RememberMS == 0 && !r.IsUsed() || call.Atomic {
		return
	}
	for i := range resp {
		b, op := item.BudgetAt(i), item.OpAt(i)
		r.AfterCluster(&localdecide.Budget{Policy: b.Policy, Key: b.Key}, &op, &resp[i], time.Since(call.sent))
	}
}
