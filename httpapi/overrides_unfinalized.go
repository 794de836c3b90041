package httpapi

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// maxAttempts allows for about a second of conflicts, or of lag in this node's copy of the catalog.
const maxAttempts = 12

// storeEdit applies an edit with the given function. Until the cluster is finalized, it first translates the edit into
// format 10, which depends on the stored overrides, so it tries again if those have changed.
func (h *Handler) storeEdit(r *request, e editRequest, edit api.OverrideEdit,
	store func(api.OverrideEdit, catalogfsm.Condition) (catalogfsm.Result, error)) (res catalogfsm.Result, err error) {
	condition := overrideCondition(r, e)
	hasLimits := func(o api.Override) bool { return o.Limits != nil }
	namesLayer := func(id api.OverrideID) bool { return id != id.Target() }
	needsTerms := slices.ContainsFunc(edit.Put, hasLimits) || slices.ContainsFunc(edit.Delete, namesLayer)
	if !needsTerms || formats.Terms.In(h.Catalog.CatalogView().Format) {
		return store(edit, condition)
	}
	var wait backoff.Backoff
	for attempt := 1; ; attempt++ {
		lookup := policyLookup{h: h, r: r, name: e.policy}
		if lookup.get() == nil {
			return res, cmp.Or[error](lookup.err, api.NewProblem(api.UnknownPolicy, "there is no policy %q", e.policy))
		}
		if formats.Terms.In(lookup.view.Format) {
			return store(edit, condition)
		}
		translated, hasMore, err := lookup.inFormat10(edit)
		if err != nil {
			return res, err
		}
		read, c := lookup.get().Revision, condition
		mayRetry := c.IfRevision == nil || *c.IfRevision > read // otherwise, the caller's own condition has failed
		switch {
		case c.IfRevision == nil:
			c = catalogfsm.Condition{IfRevision: &read, IgnoreOthers: true}
		case c.OnlyTarget: // it would overlook a removal
			c.OnlyTarget, c.IgnoreOthers = false, true
		}
		if *c.IfRevision > read {
			err = api.NewProblem(api.RevisionConflict, "the policy %s is at revision %d, not %d", e.policy, read, *c.IfRevision)
		} else {
			res, err = store(translated, c)
		}
		switch {
		case err == nil && !hasMore:
			return res, nil
		case err == nil:
			condition = catalogfsm.Condition{}
		case !mayRetry || api.AsProblem(err).Code != api.RevisionConflict || attempt >= maxAttempts:
			return res, err
		case backoff.Sleep(r.Context(), wait.Next(0)) != nil:
			return res, err
		}
	}
}

// inFormat10 translates an edit. hasMore says that it is a single removal, which needs another step for its next layer.
func (l *policyLookup) inFormat10(edit api.OverrideEdit) (out api.OverrideEdit, hasMore bool, _ error) {
	p, now := l.view.Policy(l.name), l.h.Catalog.CatalogTime()
	out = api.OverrideEdit{Put: slices.Clone(edit.Put), Reason: edit.Reason}
	for i := range out.Put {
		if err := l.makeList(p, &out.Put[i], now); err != nil {
			return out, false, err
		}
	}
	for _, id := range edit.Delete {
		count, target := 1, id.Target()
		if id != target {
			var err error
			count = 0
			if stacks := p.Stacks(target, now); len(stacks) > 0 && stacks[0].ID() == target {
				count, err = overrides.TopsToRemove(stacks[0], id)
			}
			if err != nil {
				return out, false, err
			}
		}
		if count > 1 && len(edit.Put)+len(edit.Delete) > 1 {
			return out, false, overrides.NeedsFinalizing("a batch can remove only the top layer of %.140q", target)
		}
		if count > 0 {
			out.Delete = append(out.Delete, target)
		}
		hasMore = count > 1
	}
	return out, hasMore, nil
}

// makeList replaces the changes of a write, if it has any, by a list of all limits.
func (l *policyLookup) makeList(p *catalogfsm.Policy, o *api.Override, now uint64) error {
	if o.Limits == nil {
		return nil
	}
	id, stacks := o.ID(), p.Stacks(o.ID(), now)
	termsIn := func(part *api.Policy) []api.Limit {
		if o.FromFile { // a file's entry means the same in any cluster
			return part.Limits
		}
		var x api.Explanation
		p.ExplainLayers(cmp.Or(id.Key, id.Network), part != &p.Doc, now, &x)
		return x.Terms
	}
	if list, ok := overrides.CompleteList(&p.Doc, o, termsIn(policydoc.PartsFor(&p.Doc, id)[0])); ok {
		return overrides.SetList(o, list)
	}
	list := overrides.MergedList(&p.Doc, o, termsIn(&p.Doc))
	if len(stacks) > 0 {
		return cmp.Or(overrides.CheckMergeKeeps(stacks[0], o), overrides.SetList(o, list))
	}
	anonymous := policy.AnonymousPart(&p.Doc)
	if anonymous == nil {
		return overrides.SetList(o, list)
	}
	// The list replaces the limits of both parts, so a wrong guess would change all numbers.
	anonymousList := overrides.MergedList(&p.Doc, o, termsIn(anonymous))
	usesOwn, usesAnonymous := l.hasSpent(&p.Doc, id.Key+id.Network), l.hasSpent(anonymous, id.Key+id.Network)
	switch {
	case slices.Equal(list, anonymousList):
	case usesAnonymous && !usesOwn:
		list = anonymousList
	case usesAnonymous || !usesOwn && policydoc.MayBeAnonymous(&p.Doc, id):
		return overrides.NeedsFinalizing("%.140q may use the anonymous limits or the others", id)
	}
	return overrides.SetList(o, list)
}
