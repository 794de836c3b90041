package client

import (
	"encoding/json"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// item is one operation, and the place for its result.
type item struct {
	call  *call // once the item has a result, this is nil (see keepOnly) or may be a recycled call
	index int   // index in call.results

	policy             string // a name, or a JSON array of limits
	inline             bool   // policy is JSON
	hasPolicyAndLimits bool   // the caller gave limits and a policy, which is an error
	hasStrayTTL        bool   // the caller gave TTL or CancelOnExpiry for another kind of call, which is an error
	atomic             bool   // it belongs to an atomic batch
	wire.Op                   // without its Policy
}

// maxPolicyName is the longest valid policy name: 64 bytes each for namespace and name, a slash, and the
// suffix that [api.Anonymous] adds.
const maxPolicyName = 139

// check returns an error if the store would reject the item as invalid. Without this check, one
// caller's mistake could make the store refuse a batch shared by many callers.
func (it *item) check() error {
	if it.MaxWaitMS != 0 && it.Kind != wire.Take {
		return invalidRequest("MaxWait is only for takes")
	}
	if it.hasStrayTTL {
		return invalidRequest("TTL and CancelOnExpiry are only for reservations and permits")
	}
	if err := checkOp(&it.Op); err != nil {
		return err
	}
	if it.Kind.ActsOnHold() {
		return nil
	}
	if it.policy == "" || it.hasPolicyAndLimits {
		return invalidRequest("a request needs either a policy or limits")
	}
	if len(it.policy) > maxPolicyName && !it.inline {
		return problemError(api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", it.policy))
	}
	return nil
}

// checkOp is like [wire.Op.Check], with plainer messages for the two most common mistakes.
func checkOp(op *wire.Op) error {
	switch {
	case op.Key == "" && !op.Kind.ActsOnHold():
		return invalidRequest("the key must not be empty")
	case op.Cost < 1 && (op.Kind == wire.Take || op.Kind == wire.Refund || op.Kind == wire.Reserve):
		return invalidRequest("the cost must be at least 1, not %d", op.Cost)
	}
	return validationError(op.Check())
}

// isPlainTake reports whether it is a take with no options except [MaxWait] and [Anonymous].
func (it *item) isPlainTake() bool {
	return it.Kind == wire.Take && it.Cost > 0 && membucket.CanDecide(&it.Op) && !it.inline && !it.hasStrayTTL
}

// Estimated sizes in a batch.
const (
	opBytes    = 16 // an operation without its strings
	holdBytes  = 32
	limitBytes = 64 // an inline limit, or the cost of one limit
)

// size returns an upper bound on the item's size in a batch, without the name of its policy.
func (it *item) size() int {
	n := len(it.Key) + len(it.RequestID) + len(it.Costs) + opBytes
	if it.Hold != nil {
		n += holdBytes
	}
	if it.inline {
		n += len(it.policy)
	}
	return n
}

// totalSize returns the sum of the items' sizes.
func totalSize(items []item) (n int) {
	for i := range items {
		n += items[i].size()
	}
	return n
}

// needsOwnBatch reports whether items must not share a batch with other callers. Atomic items and inline
// limits can make the store refuse the whole batch.
func needsOwnBatch(items []item) bool {
	for i := range items {
		if items[i].atomic || items[i].inline {
			return true
		}
	}
	return false
}

// setInline sets inline limits instead of a policy.
func (it *item) setInline(limits []api.Limit) {
	if limits == nil {
		limits = []api.Limit{}
	}
	doc, err := json.Marshal(limits)
	if err != nil { // limits are numbers and strings
		panic(err)
	}
	if it.policy != "" {
		it.hasPolicyAndLimits = true
	}
	it.policy, it.inline = string(doc), true
}

// itemSlices recycles the item slices of batches, which can be large.
var itemSlices = sync.Pool{New: func() any { s := make([]item, 0, 64); return &s }}

func newItems() []item { return *itemSlices.Get().(*[]item) }

// freeItems returns items to the pool. They must not be used afterwards.
func freeItems(items []item) {
	if cap(items) <= 2*api.MaxBatch {
		clear(items)
		items = items[:0]
		itemSlices.Put(&items)
	}
}
