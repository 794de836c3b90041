package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/membucket"
	"github.com/rlstore/rlstore/internal/steps"
	"github.com/rlstore/rlstore/internal/wire"
)

// Take charges cost tokens (1 to 2^53-1) to every limit of key, or to none. If there are too
// few tokens, Allowed is false; that is not an error.
//
// If the policy's mode is leased or soft and there are no options except [MaxWait] and [Anonymous], the takes
// of a busy key are decided from memory. If the store does not respond, the policy's on_unavailable decides; see
// [WithUnavailable]. [State.Source] says who decided.
//
// on_unavailable also decides if ctx's deadline passes. If someone you don't trust can set that deadline, wrap ctx in
// [context.WithoutCancel] so that they can't bypass the limit.
//
// If ctx is canceled while the take is on its way, Take returns at once. The client still reads the answer, and refunds a
// take that has a [Decision.Receipt], unless it has a [RequestID] or [Overdraw].
func (c *Client) Take(ctx context.Context, policy, key string, cost int64, opts ...TakeOption) (d Decision, err error) {
	item := newItem(policy, wire.Op{Kind: wire.Take, Key: key, Cost: cost, WantsReceipt: true}, opts)
	if err := c.checkOpen(ctx); err != nil {
		return d, cmp.Or(checkItem(&item), err)
	}
	if len(item.Also) > 0 || item.Inline != "" {
		res, err := c.submit(ctx, &item)
		return res.Decision, err
	}
	// This is decideFromMemory for one budget, without the cost of a call.
	mem := c.memory.Before(item.Policy, &item.Op, nil)
	if mem.Decided() {
		d.setFromBucket(&item, &mem)
		return d, nil
	}
	return c.finishTake(ctx, &item, &mem)
}

// finishTake decides a take that memory has not decided at once.
func (c *Client) finishTake(ctx context.Context, item *batcher.Item, mem *membucket.Decision) (Decision, error) {
	if err := checkItem(item); err != nil {
		return Decision{}, err
	}
	var waits []steps.Wait
	if mem.Verdict == membucket.Pending {
		waits = []steps.Wait{{Decision: *mem}}
	}
	call := c.newSingleCall(item)
	if call.repeatDenial(&call.Items[0]) {
		defer c.freeCall(call)
		return call.results[0].Decision, nil
	}
	res, err := c.finishSingle(ctx, call, waits)
	return res.Decision, err
}

// TakeOnNode sends a take to the JSON API, so that a node, not this client, applies the failure rule. It is for
// programs that exit after one take, such as `rlstore take`, whose local bucket would start full on every run.
// Long-running programs should use [Client.Take].
func (c *Client) TakeOnNode(ctx context.Context, take api.TakeRequest) (api.Decision, error) {
	hadID := take.RequestID != ""
	take.RequestID = cmp.Or(take.RequestID, rand.Text()) // so that retries charge once
	req := newJSONRequest(http.MethodPost, "/v1/take")
	req.JSON = take
	d, err := sendAndDecode[api.Decision](ctx, c, req)
	d.Duplicate = d.Duplicate && hadID // the caller doesn't know about our own retries
	return d, err
}

// Peek returns the state of a bucket without changing it. It includes every take that was
// decided before the call.
func (c *Client) Peek(ctx context.Context, policy, key string, opts ...TakeOption) (State, error) {
	res, err := c.submitOp(ctx, policy, wire.Op{Kind: wire.Peek, Key: key, WantsReceipt: true}, opts...)
	return res.State, err
}

// Explain reports whether a take would be allowed now, and why. It changes nothing. The only valid options are
// [Anonymous] and [Priority].
func (c *Client) Explain(ctx context.Context, policy, key string, cost int64,
	opts ...TakeOption) (api.Explanation, error) {
	req := newJSONRequest(http.MethodPost, "/v1/explain")
	item := newItem(policy, wire.Op{}, opts)
	if item.Op != (wire.Op{Priority: item.Priority}) || item.Inline != "" || item.Also != nil {
		return api.Explanation{}, invalidRequest("Explain accepts no option except Anonymous and Priority")
	}
	name, anonymous := api.CutAnonymous(item.Policy)
	req.JSON = api.ExplainRequest{Policy: name, Key: key, Cost: &cost, Anonymous: anonymous, Priority: item.Priority}
	req.ReadOnly = true
	req.err = toClientError(cmp.Or(api.CheckKey(key), api.CheckCost(cost)))
	return sendAndDecode[api.Explanation](ctx, c, req)
}

// Refund undoes a take, in all its budgets. A bucket never holds more than its burst.
//
// If the take has a [Decision.Receipt], Refund undoes what it has charged and recorded, in the take's own window.
// Otherwise, Refund does nothing if the take was denied, exempt, or shadowed without [Decision.ShadowedBy]; if
// [Overdraw] has charged such a take, use [Client.RefundN].
//
// If the store decided the take, a second refund has no effect for as long as the store remembers the first (see
// [RequestID]). That includes refunds from other clients with the same access token or, without one, the same
// address. If the take was decided from memory, the caller must make sure to refund it only once.
func (c *Client) Refund(ctx context.Context, d Decision) error {
	if d.reserved {
		return invalidRequest("a reservation can't be refunded; use its Cancel method")
	}
	if len(d.Budgets) > 1 {
		return c.refundBudgets(ctx, &d)
	}
	refund := newItem(d.Policy, wire.Op{Kind: wire.Refund, Key: d.Key, Cost: d.Cost, Costs: d.chargedCosts()}, nil)
	refund.Inline = d.inline
	receipt, err := wire.ParseReceipt(d.Receipt)
	if err != nil {
		return toClientError(err)
	}
	counted := d.wasCharged()
	if receipt != "" && d.Source != api.SourceLocal {
		charge, _ := receipt.Charge() // it has been checked
		refund.Receipt, refund.Costs, counted = receipt, d.costs, charge.Charged || charge.Recorded
	}
	switch {
	case !counted:
	case d.Source == api.SourceLocal:
		c.memory.RefundLocal(d.Policy, d.Key, d.Cost)
	case d.Source == api.SourceLease, d.Source == api.SourceSoft:
		_, err = c.submit(ctx, &refund)
	default:
		refund.RequestID = refundID(d.Commit)
		_, err = c.submit(ctx, &refund)
	}
	return err
}

// refundID returns the request id for the refund of the decision with this commit.
func refundID(c api.Commit) string { return fmt.Sprintf("refund:%d/%d/%d", c.Shard, c.Index, c.Offset) }

// RefundReceipt undoes the take with this [Decision.Receipt], which may come from any process or way in, or the
// commit with this [Settlement.Receipt]. To undo only a part, use [Client.RefundN] with [Receipt].
//
// Refunds with a receipt from the store add up to at most its take's cost. If the take was decided from memory, two calls
// refund twice, unless they share a [RequestID].
// Repeat the take's [Also] options, in the same order.
func (c *Client) RefundReceipt(ctx context.Context, policy, key, receipt string,
	opts ...TakeOption) (RefundResult, error) {
	parsed, err := wire.ParseReceipts(receipt)
	switch {
	case err != nil:
		return RefundResult{}, toClientError(err)
	case parsed == nil:
		return RefundResult{}, invalidRequest("the receipt is empty; if the policy has no keep, use RefundN")
	}
	cost, costs, _ := parsed.Price()
	undo := func(item *batcher.Item) {
		item.Costs = costs
		item.SetReceipts(parsed)
	}
	return c.RefundN(ctx, policy, key, cost, append([]TakeOption{undo}, opts...)...)
}

// RefundN returns cost tokens to key, in the current window unless it has a [Receipt]. Without one, two calls refund
// twice, unless they share a [RequestID]. With one, see [Client.RefundReceipt].
func (c *Client) RefundN(ctx context.Context, policy, key string, cost int64,
	opts ...TakeOption) (RefundResult, error) {
	op := wire.Op{Kind: wire.Refund, Key: key, Cost: cost, WantsReceipt: true}
	res, err := c.submitOp(ctx, policy, op, opts...)
	return RefundResult{State: res.State, Refunded: res.refunded, Duplicate: res.Duplicate}, err
}

// Reset makes a bucket full again. It also sets the usage of the current window to 0, unless it has [KeepUsage].
func (c *Client) Reset(ctx context.Context, policy, key string, opts ...TakeOption) error {
	_, err := c.submitOp(ctx, policy, wire.Op{Kind: wire.Reset, Key: key}, opts...)
	return err
}

// Unblock ends a key's pause, its block and its escalation, and changes nothing else. It succeeds if the key is not blocked.
func (c *Client) Unblock(ctx context.Context, policy, key string, opts ...TakeOption) error {
	_, err := c.submitOp(ctx, policy, wire.Op{Kind: wire.Unblock, Key: key}, opts...)
	return err
}
