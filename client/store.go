package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Decide implements [api.Store], for adapters such as rlstore ratelimit. Applications use [Client.TakeBatch].
func (c *Client) Decide(ctx context.Context, calls []api.Call) []api.Answer {
	items := make([]item, len(calls))
	for i, call := range calls {
		call.Cost = cmp.Or(call.Cost, 1)
		items[i] = item{policy: call.Policy, Op: call.Op}
	}
	var results []BatchResult
	var err error
	if len(calls) == 1 && api.IsExternal(calls[0].Policy) { // the usual case, and much cheaper than a batch
		d, _, err := c.do(ctx, items[0], nil)
		results = []BatchResult{{d, err}}
	} else {
		results, err = c.doItems(ctx, items, batchConfig{})
	}
	answers := slices.Repeat([]api.Answer{{Err: err}}, len(calls))
	for i, r := range results {
		answers[i] = api.Answer{
			Allowed: r.Allowed, Shadowed: r.Shadowed, Limit: r.Limit, Remaining: r.Remaining,
			RetryAfter: r.RetryAfter, ResetAfter: r.ResetAfter, Window: r.Window, Wait: r.Wait, Err: r.Err,
		}
	}
	return answers
}
