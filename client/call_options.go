package client

import (
	"encoding/json"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/whole"
	"github.com/rlstore/rlstore/internal/wire"
)

// TakeOption is an option for a single call.
type TakeOption func(*batcher.Item)

// RequestID makes a call safe to repeat from another process: the store applies it once, and
// returns the first response again for the same id. It remembers an id for five minutes, but a denial that
// has charged nothing only until its RetryAfter. The client's own retries don't need it.
func RequestID(id string) TakeOption { return func(item *batcher.Item) { item.RequestID = id } }

// MaxWait allows a take to reserve tokens that the bucket will have within d. They are charged
// now, and [Decision.Wait] says how long to wait before using them. This way, callers are served in turn, and
// each asks only once. d is rounded down to milliseconds and is at most a day. [Client.TakeAndWait] also does the
// waiting. [Client.Reserve] and [Client.Acquire] sleep for up to d.
//
// If the tokens are not there yet, the store decides, even if the policy is soft. The store may not yet know
// what clients have spent since their last sync, so the limit can be exceeded by that amount.
func MaxWait(d time.Duration) TakeOption {
	return func(item *batcher.Item) { item.MaxWaitMS = wholeMillis(d) }
}

// Overdraw charges a take even if it is denied, for example because the work has already been done. The
// bucket may go below zero, by at most its burst, but usage counts the whole cost. If a lease or a soft bucket lacks
// the tokens, the store decides. In an outage, a soft bucket counts it if the policy has keep. Otherwise, the failure
// rule decides, and "local" ignores this option.
func Overdraw() TakeOption { return func(item *batcher.Item) { item.Overdraw = true } }

// Costs sets a separate cost for each named limit. The call's own cost applies to the other limits. The store
// decides such calls, whatever the policy's mode. In an outage, the failure rule decides takes, and "local" charges
// the take's own cost to every limit.
func Costs(costs map[string]int64) TakeOption {
	return func(item *batcher.Item) { item.Costs = wire.NewCosts(costs) }
}

// Receipt limits [Client.RefundN] to the take with this [Decision.Receipt]. An empty text has no effect.
func Receipt(text string) TakeOption {
	receipts, err := wire.ParseReceipts(text)
	if err != nil {
		receipts = wire.Receipts{damagedReceipt}
	}
	return func(item *batcher.Item) { item.SetReceipts(receipts) }
}

// damagedReceipt makes checkItem fail, because an option can't return an error.
const damagedReceipt = "\xff"

// KeepUsage makes [Client.Reset] only fill the limits. What the key has used stays on record.
func KeepUsage() TakeOption { return func(item *batcher.Item) { item.KeepUsage = true } }

// wholeMillis returns d in milliseconds, rounded down.
func wholeMillis(d time.Duration) int64 { return max(0, int64(d/time.Millisecond)) }

// Inline sends limits with the call instead of naming a policy. The policy argument must be empty, and the
// server must allow inline limits.
func Inline(limits ...api.Limit) TakeOption {
	return func(item *batcher.Item) { item.Inline = encodeLimits(limits) }
}

// Anonymous marks the caller as unidentified; the key may be an IP address, for example. If the policy has limits
// for anonymous takes, those apply. Either way, [State.Policy] is the name that the client sent: "api:anonymous"
// instead of "api". This differs from the JSON API, which answers "api" if the policy has no such limits.
func Anonymous() TakeOption {
	return func(item *batcher.Item) { item.Policy = api.Anonymous(item.Policy) }
}

// TTL sets how long a reservation or a permit is valid: 1ms to 24h, rounded up to
// milliseconds. The default is 30 seconds.
func TTL(d time.Duration) TakeOption {
	return func(item *batcher.Item) { ensureHold(item).TTLMS = api.Millis(d) }
}

// CancelOnExpiry returns the tokens of a reservation that expires before it is settled. By
// default, they stay charged.
func CancelOnExpiry() TakeOption {
	return func(item *batcher.Item) { ensureHold(item).CancelOnExpiry = true }
}

// BatchOption is an option for [Client.TakeBatch].
type BatchOption func(*batchConfig)

type batchConfig struct{ atomic bool }

// Atomic charges all requests of a batch or none. Their keys must be in the same shard: keys
// that contain the same {tag} always are.
func Atomic() BatchOption { return func(c *batchConfig) { c.atomic = true } }

// newItem returns the item for an operation, with options applied.
func newItem(policy string, op wire.Op, opts []TakeOption) batcher.Item {
	if len(opts) == 0 { // passing an item to an option moves it to the heap
		return batcher.Item{Request: whole.Request{Op: op, Policy: policy}}
	}
	item := &batcher.Item{Request: whole.Request{Op: op, Policy: policy}}
	for _, o := range opts {
		o(item)
	}
	return *item
}

// ensureHold returns an item's hold. It adds one if needed, so that checkItem can notice a misplaced option.
func ensureHold(item *batcher.Item) *wire.HoldArgs {
	if item.Hold == nil {
		item.Hold = new(wire.HoldArgs)
	}
	return item.Hold
}

// encodeLimits returns inline limits as a JSON array.
func encodeLimits(limits []api.Limit) string {
	doc, err := json.Marshal(append([]api.Limit{}, limits...))
	if err != nil { // limits are numbers and strings
		panic(err)
	}
	return string(doc)
}
