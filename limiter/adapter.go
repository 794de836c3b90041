package limiter

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/internal/adapter"
	"github.com/rlstore/rlstore/internal/wire"
)

// Adapter returns the limiter as a store for Envoy and Redis requests.
func (l *Limiter) Adapter() adapter.Store { return adapterStore{l} }

type adapterStore struct{ limiter *Limiter }

// Decide passes 1 to [api.MaxBatch] requests to [Limiter.Do] as one batch.
func (s adapterStore) Decide(ctx context.Context, who adapter.Identity, requests []adapter.Request) []adapter.Result {
	var b wire.Batch
	for _, r := range requests {
		r.PolicyIndex = b.AddPolicy(r.Policy)
		b.Add(r.Op)
	}
	encoded, err := s.limiter.Do(ctx, who, &b, Options{ErrorsAsResults: true, origin: fromAdapter})
	var reply *wire.Reply
	if err == nil {
		reply, err = wire.DecodeReply(encoded)
	}
	if err != nil {
		return slices.Repeat([]adapter.Result{{Err: err}}, len(requests))
	}
	results := make([]adapter.Result, len(requests))
	var res wire.Result
	for i := range results {
		switch _, err := reply.Next(&res); {
		case err != nil:
			results[i].Err = malformedReply(err)
		case res.Status == wire.StatusError:
			results[i].Err = res.Problem()
		case res.Status.HasLimits():
			results[i] = adapterResult(&res, &reply.Sets[res.SetIndex])
		}
	}
	return results
}

func adapterResult(res *wire.Result, set *wire.LimitSet) adapter.Result {
	limit, v := &set.Limits[res.BindingIndex], res.Limits[res.BindingIndex]
	counted := set.Enforcement != wire.EnforceOff && set.Source != wire.FromOpen
	return adapter.Result{
		Allowed: res.Allowed(set), Shadowed: res.Shadowed, Limit: limit.Burst, Remaining: v.Remaining,
		Charged:    counted && res.Status == wire.StatusAllowed && (!res.Shadowed || res.ShadowedBy(set) >= 0),
		RetryAfter: wire.FromMicros(v.RetryAfterUS), ResetAfter: wire.FromMicros(v.ResetAfterUS),
		Window: limit.Window(), Wait: wire.FromMicros(res.WaitUS),
	}
}
