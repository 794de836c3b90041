package client

import (
	"context"
	"net/http"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// adapterStore implements [adapter.Store].
type adapterStore struct{ accessChecker }

func (s adapterStore) Decide(ctx context.Context, _ adapter.Identity, requests []adapter.Request) []adapter.Result {
	call := s.c.newCall(len(requests))
	defer s.c.freeCall(call)
	call.forProxy = true
	for i, r := range requests {
		call.Items[i] = newItem(r.Policy, r.Op, nil)
	}
	results, err := s.c.decideEach(ctx, call)
	answers := slices.Repeat([]adapter.Result{{Err: err}}, len(requests))
	for i, r := range results {
		receipt, _ := wire.ParseReceipt(r.Receipt) // it comes from the cluster
		answers[i] = adapter.Result{
			Allowed: r.Allowed, Shadowed: r.Shadowed, Charged: r.wasCharged(), Limit: r.Limit, Remaining: r.Remaining,
			RetryAfter: wire.SpanOf(r.RetryAfter), ResetAfter: wire.SpanOf(r.ResetAfter),
			Window: r.Window, Wait: r.Wait, Err: r.Err, Receipt: receipt,
			Credits: r.HasCredits && !api.IsStandIn(r.LimitName),
			Overage: r.Overage, Unenforced: r.Unenforced, RememberFor: r.rememberFor,
		}
		for _, l := range r.Limits {
			if r.Allowed && r.Overage && !l.Overage && !l.Shadow {
				answers[i].Consider(l.Limit, l.Remaining, wire.SpanOf(l.ResetAfter), l.Window)
			}
		}
		if r.Source == api.SourceOpen {
			s.describeAsFull(&answers[i], requests[i].Policy)
		}
	}
	return answers
}

// FindCheck implements [adapter.CheckFinder].
func (s adapterStore) FindCheck(ctx context.Context, policy string) (*api.Check, error) {
	req := newJSONRequest(http.MethodGet, "/v1/http-settings")
	req.Query.Set("policy", policy)
	req.ReadOnly = true
	settings, err := sendAndDecode[api.HTTPSettings](ctx, s.c, req)
	return settings.Check, err
}

// describeAsFull describes a policy's first limit as a node does under on_unavailable: open.
func (s adapterStore) describeAsFull(res *adapter.Result, policy string) {
	if set := s.c.dir.Policies.Get(policy); set != nil && len(set.Limits) > 0 {
		l := &set.Limits[0]
		res.Limit, res.Remaining, res.Window = l.Burst, l.Burst, l.Window()
	}
}
