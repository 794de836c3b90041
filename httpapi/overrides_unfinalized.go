package httpapi

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// maxAttempts allows for about a second of conflicts, or of lag in this node's copy of the catalog.
const maxAttempts = 12

// storeFunc applies an edit to the catalog.
type storeFunc func(api.OverrideEdit, catalogfsm.Condition) (catalogfsm.Result, error)

// storeEdit applies an edit. Until the cluster is finalized, it first translates the edit into format 10, which depends
// on the stored overrides, so it tries again if those have changed.
func (h *Handler) storeEdit(r *request, e editRequest, edit api.OverrideEdit,
	store storeFunc) (res catalogfsm.Result, err error) {
	condition := overrideCondition(r, e)
	hasLimits := func(o api.Override) bool { return o.Limits != nil }
	namesLayer := func(id api.OverrideID) bool { return id != id.Target() }
	needsTerms := slices.ContainsFunc(edit.Put, hasLimits) || slices.ContainsFunc(edit.Delete, namesLayer)
	if !needsTerms || formats.Terms.In(h.Catalog.CatalogView().Format) {
		return store(withoutMerge(edit), condition)
	}
	var wait backoff.Backoff
	hasBegun := false
	for attempt := 1; ; attempt++ {
		lookup := policyLookup{h: h, r: r, name: e.policy}
		var hasMore bool
		res, hasMore, err = lookup.storeStep(edit, condition, store)
		switch {
		case err == nil && !hasMore:
			return res, nil
		case err == nil:
			hasBegun = true
			condition = catalogfsm.Condition{}
			continue
		}
		// If the caller's own condition fails, another attempt only helps if this node hadn't seen that revision.
		mayHold := condition.IfRevision == nil || lookup.view != nil && *condition.IfRevision > lookup.view.Revision
		mayRetry := mayHold && api.AsProblem(err).Code == api.RevisionConflict && attempt < maxAttempts
		if mayRetry && backoff.Sleep(r.Context(), wait.Next(0)) == nil {
			continue
		}
		if hasBegun {
			return res, api.NewProblem(api.OutcomeUnknown, "some layers of %.140q were removed, but others may "+
				"remain; repeat the removal. The cause: %s", edit.Delete[0], api.AsProblem(err).Detail)
		}
		return res, err
	}
}

// withoutMerge returns an edit as the log has it.
func withoutMerge(edit api.OverrideEdit) api.OverrideEdit {
	edit.Put = slices.Clone(edit.Put)
	for i := range edit.Put {
		edit.Put[i].Merge = false
	}
	return edit
}

// storeStep translates an edit, and applies it on the condition that the policy and its targets are still as this node
// has read them. hasMore is as for [policyLookup.inFormat10].
func (l *policyLookup) storeStep(edit api.OverrideEdit, c catalogfsm.Condition,
	store storeFunc) (res catalogfsm.Result, hasMore bool, err error) {
	p := l.get()
	if l.err != nil {
		return res, false, l.err
	}
	if p == nil && c.IfRevision == nil {
		return res, false, api.NewProblem(api.UnknownPolicy, "there is no policy %q", l.name)
	}
	if p == nil {
		return res, false, api.NewProblem(api.RevisionConflict,
			"there is no policy %q, but the request expects revision %d", l.name, *c.IfRevision)
	}
	if formats.Terms.In(l.view.Format) {
		res, err = store(withoutMerge(edit), c)
		return res, false, err
	}
	switch read := p.Revision; {
	case c.IfRevision == nil:
		c = catalogfsm.Condition{IfRevision: &read, IgnoreOthers: true}
	case *c.IfRevision > read:
		return res, false, api.NewProblem(api.RevisionConflict,
			"the policy %s is at revision %d, not %d", l.name, read, *c.IfRevision)
	case c.OnlyTarget: // it would overlook a removal
		c.OnlyTarget, c.IgnoreOthers = false, true
	}
	if edit, hasMore, err = l.inFormat10(edit); err != nil {
		return res, false, err
	}
	res, err = store(withoutMerge(edit), c)
	return res, hasMore, err
}

// inFormat10 translates an edit. hasMore says that it is a single removal, which needs another step for its next layer.
func (l *policyLookup) inFormat10(edit api.OverrideEdit) (out api.OverrideEdit, hasMore bool, err error) {
	p, now := l.view.Policy(l.name), l.h.Catalog.CatalogTime()
	out = api.OverrideEdit{Put: slices.Clone(edit.Put), Reason: edit.Reason}
	limitsOf := func(part *api.Policy, id api.OverrideID) []api.Limit { return limitsOfID(p, part, id, now) }
	for i := range out.Put {
		o := &out.Put[i]
		if err := overrides.MakeList(&p.Doc, o, p.Stacks(o.ID(), now), limitsOf, l.hasSpent); err != nil {
			return out, false, err
		}
	}
	for _, id := range edit.Delete {
		target := id.Target()
		if id == target {
			out.Delete = append(out.Delete, id)
			continue
		}
		stacks := p.Stacks(target, now)
		if len(stacks) == 0 || stacks[0].ID() != target {
			continue
		}
		count, err := overrides.TopsToRemove(stacks[0], id)
		if err != nil {
			return out, false, err
		}
		hasMore = count > 1
		if hasMore && len(edit.Put)+len(edit.Delete) > 1 {
			return out, false, overrides.NeedsFinalizing("a batch can remove only the top layer of %.140q", target)
		}
		if count > 0 {
			out.Delete = append(out.Delete, target)
		}
	}
	return out, hasMore, nil
}
