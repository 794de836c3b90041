package proxy

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/httpapi"
	"github.com/rlstore/rlstore/internal/middleware"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// waiveBill makes a preflight's take from a billed policy cost the billed limits nothing. It returns
// [httpapi.ErrSkipPolicy] if the key isn't banned, and the other limits needn't count the preflight.
func (x *exchange) waiveBill(ctx context.Context, r *middleware.Request, known *wire.LimitSet) error {
	costs := map[string]int64{}
	switch state, err := x.store.Client.Peek(ctx, r.Policy, r.Key, r.Options...); {
	case err != nil && known == nil:
		return err
	case err != nil: // unlike a peek, the take follows on_unavailable and the cached bans
		for _, l := range known.Limits {
			costs[l.Name] = 0
		}
	case state.LimitName != api.DenyLimit && slices.ContainsFunc(x.charges, charge.limitsFloods):
		return httpapi.ErrSkipPolicy
	case state.LimitName == api.DenyLimit && x.isDeniedAsStranger(ctx, r, state.PolicyRevision):
		return httpapi.ErrSkipPolicy
	default:
		for _, l := range state.Limits { // an override may have added some
			costs[l.Name] = 1
			if l.IsFixed { // so it may be billed
				costs[l.Name] = 0
			}
		}
		e := x.explain(ctx, r, state.PolicyRevision)
		for _, l := range e.Limits {
			costs[l.Name] = 1
		}
		for _, l := range e.Terms {
			if policy.IsBilled(l) {
				costs[l.Name] = 0
			}
		}
	}
	r.Options = append(r.Options, client.Costs(costs))
	return nil
}

// isDeniedAsStranger reports whether the policy denies all unlisted keys, and has no ban for this one. A customer's
// preflight has no key, so that deny would lock out every browser.
func (p *proxy) isDeniedAsStranger(ctx context.Context, r *middleware.Request, revision uint64) bool {
	if o := p.explain(ctx, r, revision).Override; o == nil || o.Action != api.ActionDeny {
		return false
	}
	own, err := p.store.Client.Explain(ctx, r.Policy, r.Key, 1, r.Options...)
	return err == nil && own.Ban == nil
}

// limitsFloods reports whether an unbilled policy has counted the request against a rate.
func (c charge) limitsFloods() bool {
	hasRate := func(l client.LimitState) bool { return l.Window > 0 }
	isEnforced := !c.policy.IsBilled && !c.Decision.Unenforced
	return isEnforced && slices.ContainsFunc(middleware.Limits(&c.Decision.State), hasRate)
}

// explain returns a policy's limits at a revision, or none if that fails. Only an explanation says which are billed.
// It is cached because explanations aren't batched, and preflights may come in floods.
func (p *proxy) explain(ctx context.Context, r *middleware.Request, revision uint64) api.Explanation {
	cached, _ := p.explanations.Load(r.Policy)
	e, _ := cached.(api.Explanation)
	if e.PolicyRevision != revision {
		e, _ = p.store.Client.Explain(ctx, r.Policy, r.Policy, 1, r.Options...) // any key without an override will do
		p.explanations.Store(r.Policy, e)
	}
	return e
}
