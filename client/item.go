package client

import (
	"encoding/json"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/sender"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// draftItem is an item while the caller's options are applied and checked.
type draftItem struct {
	sender.Item
	hasPolicyAndLimits bool      // the caller gave limits and a policy, which is an error
	hasStrayTTL        bool      // the caller gave TTL or CancelOnExpiry for another kind of call, which is an error
	waitingSince       time.Time // not zero if the take has waited for a lease
}

func newItem(policy string, op wire.Op) draftItem {
	return draftItem{Item: sender.Item{Op: op, Policy: policy}}
}

// maxPolicyName is the longest valid policy name: 64 bytes each for namespace and name, a slash, and the
// suffix that [api.Anonymous] adds.
const maxPolicyName = 139

// check returns an error if the store would reject the item as invalid. Without this check, one
// caller's mistake could make the store refuse a batch shared by many callers.
func (it *draftItem) check() error {
	if it.MaxWaitMS != 0 && it.Kind != wire.Take {
		return invalidRequest("MaxWait is only for takes")
	}
	if it.hasStrayTTL {
		return invalidRequest("TTL and CancelOnExpiry are only for reservations and permits")
	}
	if err := it.Op.Check(); err != nil {
		return validationError(err)
	}
	if it.Kind.ActsOnHold() {
		return nil
	}
	if it.Policy == "" || it.hasPolicyAndLimits {
		return invalidRequest("a request needs either a policy or limits")
	}
	if len(it.Policy) > maxPolicyName && !it.Inline {
		return problemError(api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", it.Policy))
	}
	return nil
}

// isPlainTake reports whether it is a take with no options except [MaxWait] and [Anonymous].
func (it *draftItem) isPlainTake() bool {
	return it.Kind == wire.Take && it.Cost > 0 && membucket.CanDecide(&it.Op) && !it.Inline && !it.hasStrayTTL
}

// setInline sets inline limits instead of a policy.
func (it *draftItem) setInline(limits []api.Limit) {
	if limits == nil {
		limits = []api.Limit{}
	}
	doc, err := json.Marshal(limits)
	if err != nil { // limits are numbers and strings
		panic(err)
	}
	if it.Policy != "" {
		it.hasPolicyAndLimits = true
	}
	it.Policy, it.Inline = string(doc), true
}
