package client

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/sender"
)

// Adapter is for rlstore's own use, and may change at any time. The `rlstore ratelimit` command uses it to reach
// the cluster.
func (c *Client) Adapter() adapter.Store { return adapterStore{c} }

type adapterStore struct{ c *Client }

func (s adapterStore) Decide(ctx context.Context, calls []adapter.Request) []adapter.Result {
	cl := s.c.newCall(len(calls))
	defer s.c.freeCall(cl)
	for i, call := range calls {
		cl.Items[i] = sender.Item{Op: call.Op, Policy: call.Policy}
	}
	results, err := s.c.decideEach(ctx, cl)
	answers := slices.Repeat([]adapter.Result{{Err: err}}, len(calls))
	for i, r := range results {
		answers[i] = adapter.Result{
			Allowed: r.Allowed, Shadowed: r.Shadowed, Limit: r.Limit, Remaining: r.Remaining,
			RetryAfter: r.RetryAfter, ResetAfter: r.ResetAfter, Window: r.Window, Wait: r.Wait, Err: r.Err,
		}
	}
	return answers
}
