package client

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/sender"
)

func init() { adapter.FromClient = func(c any) adapter.Store { return adapterStore{c.(*Client)} } }

// adapterStore implements [adapter.Store], for rlstore ratelimit.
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
