package client

import (
	"github.com/rlstore/rlstore/api"
)

// item is one operation, and the place for its result.
type item struct {
	call *call // nil once it has a result
	at   int   // index in call.out

	policy             string // a name, or a JSON array of limits
	inline             bool   // policy is JSON
	hasPolicyAndLimits bool   // the caller gave limits and a policy, which is an error
	hasStrayTTL        bool   // the caller gave TTL or CancelOnExpiry for another kind of call, which is an error
	atomic             bool   // it belongs to an atomic batch
	api.Op                    // without its Policy
}

// maxPolicyName is the length of namespace/name, with 64 bytes each, in [api.Anonymous].
const maxPolicyName = 139

// check returns the error that the store would return for an invalid item. Without this check, one
// caller's mistake could make the store refuse a batch of many callers.
func (it *item) check() error {
	if it.MaxWait != 0 && it.Kind != api.Take {
		return problemError(api.NewProblem(api.InvalidRequest, "MaxWait is only for takes"))
	}
	if it.hasStrayTTL {
		return problemError(api.NewProblem(api.InvalidRequest, "TTL and CancelOnExpiry are only for reservations and permits"))
	}
	if err := it.Op.Check(); err != nil {
		return checkError(err)
	}
	if it.Kind.OnHold() {
		return nil
	}
	if it.policy == "" || it.hasPolicyAndLimits {
		return problemError(api.NewProblem(api.InvalidRequest, "a request needs either a policy or limits"))
	}
	if len(it.policy) > maxPolicyName && !it.inline {
		return problemError(api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", it.policy))
	}
	return nil
}

// isPlain reports whether a take has no options except [MaxWait].
func (it *item) isPlain() bool {
	return it.RequestID == "" && !it.Overdraw && it.Costs == "" && !it.inline && !it.hasPolicyAndLimits && !it.hasStrayTTL
}

// size returns an upper bound of the item's size in a batch, without the name of its policy.
func (it *item) size() int {
	n := len(it.Key) + len(it.RequestID) + len(it.Costs) + 16
	if it.Hold != nil {
		n += 32
	}
	if it.inline {
		n += len(it.policy)
	}
	return n
}
