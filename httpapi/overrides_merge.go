package httpapi

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/formats"
	"github.com/rlstore/rlstore/internal/policydoc"
)

// A merge never reaches the log. The node turns it into an ordinary override, on the condition that the policy and the
// key's override are still those that it has read. If they aren't, it starts again.

// maxMergeAttempts allows for about a second of conflicts, or of lag in this node's copy of the catalog.
const maxMergeAttempts = 12

// overrideOf returns the override that applies to the keys of o, or nil.
func (h *Handler) overrideOf(p *catalogfsm.Policy, o *api.Override) *api.Override {
	var x api.Explanation
	p.Explain(cmp.Or(o.Key, o.Network), h.Catalog.CatalogTime(), &x)
	return x.Override
}

// resolveMerge turns a put with a merge into an ordinary one. It leaves other puts alone.
func (l *policyLookup) resolveMerge(put *catalogfsm.PutOverride) (err error) {
	o := &put.Override
	if !o.Merge {
		return nil
	}
	if l.get() == nil {
		return cmp.Or[error](l.err, api.NewProblem(api.UnknownPolicy, "there is no policy %q", l.name))
	}
	p := l.view.Policy(l.name)
	read := p.Doc.Revision
	switch c := &put.Condition; {
	case c.IfRevision == nil:
		*c = catalogfsm.Condition{IfRevision: &read, IgnoreOthers: formats.ScopedConditions.In(l.view.Format)}
	case *c.IfRevision > read:
		return api.NewProblem(api.RevisionConflict,
			"the policy %s is at revision %d, not %d", l.name, read, *c.IfRevision)
	case c.OnlyTarget: // it would overlook a removal
		c.OnlyTarget, c.IgnoreOthers = false, true
	}
	current := l.h.overrideOf(p, o)
	if err := checkMergeEndsNothing(current, o); err != nil {
		return err
	}
	if current != nil && current.ExpiresInMS > 0 { // its months may start on the day of the plan beneath it
		current.Limits = p.WithBillingDay(o.ID(), current.Limits)
	}
	o.Limits, err = policydoc.Merge(&p.Doc, current, o.LimitFields)
	o.Merge, o.LimitFields = false, nil
	return err
}

// checkMergeEndsNothing returns a problem if storing o would take more from its keys than the numbers that it names.
// current applies to them now, and may be nil.
func checkMergeEndsNothing(current, o *api.Override) error {
	if current == nil {
		return nil
	}
	isTemporary := current.ExpiresInMS > 0
	var advice string
	switch {
	case current.Action != "", isTemporary && current.Plan != "":
		advice = "a merge would end that; remove it first, or write all limits without merge"
	case isTemporary && !o.IsTemporary():
		advice = "this merge would make those limits permanent; give it a ttl, or write all limits without merge"
	case !isTemporary && o.IsTemporary() && current.Plan == "" && current.ID() == o.ID():
		advice = "only a plan comes back after a temporary override; merge without a ttl, and change it back later"
	default:
		return nil
	}
	return api.NewProblem(api.Conflict, "nothing was changed: %.140q has %s, and %s",
		current.ID(), describe.Override(current), advice)
}
