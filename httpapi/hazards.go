package httpapi

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/hazards"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// refuseHazards returns the problem that refuses an edit of a policy, or nil. find judges the edit by this node's copy
// of the catalog. That isn't atomic with the edit, because the rules may change and so can't be in the state machine.
func (h *Handler) refuseHazards(r *request, e editRequest, find func(hazards.Stored) []hazards.Hazard) error {
	if err := h.awaitCatalog(r); err != nil {
		return err
	}
	view := h.Catalog.CatalogView()
	p := view.Policy(e.policy)
	if p == nil {
		return hazards.Refusal(find(hazards.Empty()), e.force)
	}
	now, lookup := h.Catalog.CatalogTime(), policyLookup{h: h, r: r}
	stored := hazards.Stored{
		Policy: &p.Doc, Overrides: p.Overrides(now), Exemptions: p.Exemptions(now),
		Covering: func(id api.OverrideID) []*api.Override {
			if id.Action != api.ActionBan {
				return p.Stacks(id, now)
			}
			return overrides.Of(overrides.Applying(explainID(p, id, now), id))
		},
		Limits: func(part *api.Policy, id api.OverrideID) []api.Limit { return limitsOfID(p, part, id, now) },
		IsUsed: func(key string) bool {
			anonymous := policy.AnonymousPart(&p.Doc)
			return lookup.hasSpent(&p.Doc, key) || anonymous != nil && lookup.hasSpent(anonymous, key)
		},
	}
	if !e.force {
		stored.Grants = func(visit func(*api.Grant) error) error {
			_, err := h.Usage.EachGrant(r.Context(), fsm.CreditQuery{Policy: e.policy}, visit)
			return err
		}
		stored.Usage = func(visit func(*api.Usage) error) error {
			return h.Usage.Each(r.Context(), api.UsageQuery{Policy: e.policy}, func(api.UsageList) {}, visit)
		}
	}
	return hazards.Refusal(find(stored), e.force)
}

func explainID(p *catalogfsm.Policy, id api.OverrideID, now uint64) *api.Explanation {
	x := new(api.Explanation)
	p.Explain(cmp.Or(id.Key, id.Network), now, x)
	return x
}

// limitsOfID returns the limits of an id's keys in part, which is the document of p or its anonymous part.
func limitsOfID(p *catalogfsm.Policy, part *api.Policy, id api.OverrideID, now uint64) []api.Limit {
	var x api.Explanation
	p.ExplainLayers(cmp.Or(id.Key, id.Network), part.Name != p.Doc.Name, now, &x)
	return x.Terms
}

// admitOverrides is [Handler.refuseHazards] for an edit of overrides.
func (h *Handler) admitOverrides(r *request, e editRequest, put []api.Override, removed []api.OverrideID) error {
	return h.refuseHazards(r, e, func(stored hazards.Stored) []hazards.Hazard {
		if stored.Policy == nil { // the catalog rejects an unknown policy
			return nil
		}
		mayBeInvalid := func(o api.Override) bool { return o.Limits != nil }
		if e.force && !slices.ContainsFunc(put, mayBeInvalid) {
			return nil
		}
		if list := h.refusedOverride(r, e, put, removed); list != nil {
			return list // the other hazards would name the key
		}
		return hazards.OfOverrides(stored, put, removed)
	})
}

// admitDeletion is [Handler.refuseHazards] for the deletion of a policy.
func (h *Handler) admitDeletion(r *request, e editRequest) error {
	return h.refuseHazards(r, e, func(stored hazards.Stored) []hazards.Hazard {
		if stored.Policy == nil || e.force {
			return nil
		}
		return hazards.OfDeletion(stored)
	})
}

// admitFirstPolicy returns a problem if creating a policy could end the cluster's wait for a restore.
func (h *Handler) admitFirstPolicy(e editRequest) error {
	if e.force || h.Guard.CheckDataLoss == nil {
		return nil
	}
	err := h.Guard.CheckDataLoss()
	if err == nil {
		return nil
	}
	if api.AsProblem(err).Undecided == api.UndecidedAwaitsRestore {
		return api.Refuse("%s, and a new policy would end that, so the old access tokens, overrides and usage would "+
			"stay lost; run the restore that 'rlstore status' shows", api.AwaitsRestore)
	}
	return api.NewProblem(api.NoLeader, "this empty node is still looking for backups that it may have to restore; "+
		"if this lasts, 'rlstore status' says why. To create the policy anyway, use force (--force, or ?force=true)")
}
