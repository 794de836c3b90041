package client

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/adapter"
)

// Decide implements [adapter.Store], for adapters such as rlstore ratelimit. Applications use [Client.TakeBatch].
func (c *Client) Decide(ctx context.Context, calls []adapter.Call) []adapter.Answer {
	requests := make([]Request, len(calls))
	for i, call := range calls {
		requests[i] = Request{
			kind: call.Kind, Policy: call.Policy, Key: call.Key, Cost: call.Cost, RequestID: call.RequestID,
			MaxWait: time.Duration(call.MaxWaitMS) * time.Millisecond, Overdraw: call.Overdraw,
		}
		if call.Costs != "" {
			requests[i].Costs = maps.Collect(call.Costs.All())
		}
	}
	results, err := c.TakeBatch(ctx, requests)
	answers := slices.Repeat([]adapter.Answer{{Err: err}}, len(calls))
	for i, r := range results {
		answers[i] = adapter.Answer{
			Allowed: r.Allowed, Shadowed: r.Shadowed, Limit: r.Limit, Remaining: r.Remaining,
			RetryAfter: r.RetryAfter, ResetAfter: r.ResetAfter, Window: r.Window, Wait: r.Wait, Err: r.Err,
		}
	}
	return answers
}
