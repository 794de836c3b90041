package client

import (
	"context"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/pipeline/option"
	"github.com/rlstore/rlstore/internal/wire"
)

// Budget is an additional policy and key to check and charge for a request. See [Also].
type Budget = api.Budget

// Also adds a budget to a take, peek, refund, reservation or permit. Use it when one request counts against several
// keys, such as a user and their organization: either all budgets are charged or none is. [State.Budgets] reports the
// state of each.
//
// A call accepts up to seven Also options. All of its keys must contain the same {tag}, and none of its policies may
// have a pool.
//
// Calls with Also always go to the cluster, regardless of the policies' modes. During an outage, a take is allowed only
// if on_unavailable is "open" for every budget that isn't exempt, or if no budget is enforced.
func Also(policy, key string) TakeOption {
	return option.Func(func(item *batcher.Item) { item.Also = append(item.Also, Budget{Policy: policy, Key: key}) })
}

// Priority lets a call use the tokens that its limits reserve as headroom; see [api.Limit.Headroom]. Use it for
// important requests that must succeed after ordinary ones are denied.
func Priority() TakeOption { return option.Func(func(item *batcher.Item) { item.Priority = true }) }

// refundBudgets is [Client.Refund] for a take with several budgets.
func (c *Client) refundBudgets(ctx context.Context, d *Decision) error {
	receipts, err := wire.ParseReceipts(d.Receipt)
	if err != nil {
		return toClientError(err)
	}
	own := &d.Budgets[0]
	refund := newItem(own.Policy, wire.Op{
		Kind: wire.Refund, Key: own.Key, Cost: d.Cost, Costs: d.costs, RequestID: refundID(own.Commit),
	}, nil)
	refund.Inline = d.inline
	_, _, counted := receipts.Price()
	if receipts == nil {
		receipts, refund.Costs = d.chargedBudgets()
		counted = d.Allowed && slices.Contains(receipts, "")
	}
	if !counted {
		return nil
	}
	for _, b := range d.Budgets[1:] {
		refund.Also = append(refund.Also, Budget{Policy: b.Policy, Key: b.Key})
	}
	refund.SetReceipts(receipts)
	_, err = c.submit(ctx, &refund)
	return err
}

// chargedBudgets is like [Decision.chargedCosts] for an allowed take without a receipt. A budget that has paid nothing
// gets a receipt that says so, and the others get none.
func (d *Decision) chargedBudgets() (wire.Receipts, wire.Costs) {
	receipts, costs := make(wire.Receipts, len(d.Budgets)), maps.Collect(d.costs.All())
	paid := map[string]bool{} // by the name of a limit
	for i, b := range d.Budgets {
		if !isCounted(b.Source) || b.RetryAfter > 0 || d.lapsed[i] {
			receipts[i] = wire.ReceiptForNothing
			continue
		}
		paid[b.LimitName] = true
		for _, l := range b.Limits {
			paid[l.Name] = paid[l.Name] || !l.Shadow || l.RetryAfter == 0
		}
	}
	for name := range paid {
		if !paid[name] {
			costs[name] = 0
		}
	}
	return receipts, wire.NewCosts(costs)
}
