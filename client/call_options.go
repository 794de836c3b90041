package client

import (
	"encoding/json"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client/internal/sender"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/wire"
)

// TakeOption is an option for a single call.
type TakeOption func(*draftItem)

// RequestID makes a call safe to repeat from another process: the store applies it once, and
// returns the first response again for the same id. It remembers an id for five minutes. The client's
// own retries don't need it.
func RequestID(id string) TakeOption { return func(it *draftItem) { it.RequestID = id } }

// MaxWait allows a take to reserve tokens that the bucket will have within d. They are charged
// now, and [Decision.Wait] says how long to wait before using them. This way, callers are served in turn, and
// each asks only once. d is rounded down to milliseconds and is at most a day.
//
// If the tokens are not there yet, the store decides, even if the policy is soft. The store may not yet know
// what clients have spent since their last sync, so the limit can be exceeded by that amount.
func MaxWait(d time.Duration) TakeOption {
	return func(it *draftItem) { it.MaxWaitMS = wholeMillis(d) }
}

// Overdraw charges a take even if it is denied, for example because the work has already been done. The
// bucket may go below zero, by at most its burst. The store decides such takes, whatever the policy's mode.
func Overdraw() TakeOption { return func(it *draftItem) { it.Overdraw = true } }

// Costs gives limits their own costs, by name. The cost of the call applies to the other limits. The store
// decides such calls, whatever the policy's mode.
func Costs(costs map[string]int64) TakeOption {
	return func(it *draftItem) { it.Costs = wire.NewCosts(costs) }
}

// wholeMillis returns d in milliseconds, rounded down.
func wholeMillis(d time.Duration) int64 { return max(0, int64(d/time.Millisecond)) }

// Inline sends limits with the call instead of naming a policy. The policy argument must be empty, and the
// server must allow inline limits.
func Inline(limits ...api.Limit) TakeOption {
	return func(it *draftItem) { it.setInline(limits) }
}

// Anonymous marks the caller as unidentified; the key may be an IP address, for example. If the policy has limits
// for anonymous takes, those apply. Either way, [State.Policy] is "api:anonymous" instead of "api".
func Anonymous() TakeOption {
	return func(it *draftItem) {
		it.hasPolicyAndLimits = it.hasPolicyAndLimits || it.Inline
		it.Policy = api.Anonymous(it.Policy)
	}
}

// TTL sets how long a reservation or a permit is valid: 1ms to 24h, rounded up to
// milliseconds. The default is 30 seconds.
func TTL(d time.Duration) TakeOption {
	return func(it *draftItem) {
		it.hasStrayTTL = it.Hold == nil
		if !it.hasStrayTTL {
			it.Hold.TTLMS = api.Millis(d)
		}
	}
}

// CancelOnExpiry returns the tokens of a reservation that expires before it is settled. By
// default, they stay charged.
func CancelOnExpiry() TakeOption {
	return func(it *draftItem) {
		it.hasStrayTTL = it.Hold == nil
		if !it.hasStrayTTL {
			it.Hold.CancelOnExpiry = true
		}
	}
}

// BatchOption is an option for [Client.TakeBatch].
type BatchOption func(*batchConfig)

type batchConfig struct{ atomic bool }

// Atomic charges all requests of a batch or none. Their keys must be in the same shard: keys
// that contain the same {tag} always are.
func Atomic() BatchOption { return func(c *batchConfig) { c.atomic = true } }

// applyOptions returns a copy of the item with options applied. A separate function keeps the item of a
// take without options off the heap.
func applyOptions(it draftItem, opts []TakeOption) draftItem {
	for _, o := range opts {
		o(&it)
	}
	return it
}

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
