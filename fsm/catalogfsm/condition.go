package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// Condition is what must hold for a command to change a policy. The zero value always holds.
type Condition struct {
	IfRevision *uint64 `json:"if_match,omitempty"`   // the policy exists at this revision
	IfExists   bool    `json:"any_match,omitempty"`  // the policy exists
	IfMissing  bool    `json:"none_match,omitempty"` // the policy does not exist; not for overrides

	// IgnoreOthers lets IfRevision hold although other overrides than the command's have changed since. So callers who
	// edit different keys don't get in each other's way. It is only for override commands, and needs format 4.
	IgnoreOthers bool `json:"ignore_others,omitempty"`

	// OnlyTarget narrows IfRevision further, as [api.ScopeTarget] says. It needs format 4.
	OnlyTarget bool `json:"only_target,omitempty"`
}

// problem returns nil if the condition holds for p. p is nil if there is no policy with this name.
func (c Condition) problem(name string, p *Policy) *api.Problem {
	switch {
	case p == nil && c.IfRevision != nil:
		return api.NewProblem(api.RevisionConflict, "there is no policy %q, but the request expects revision %d",
			name, *c.IfRevision)
	case p == nil && c.IfExists:
		return api.NewProblem(api.RevisionConflict, "there is no policy %q, but the request expects it to exist", name)
	case p != nil && c.IfRevision != nil && p.Doc.Revision != *c.IfRevision:
		return api.NewProblem(api.RevisionConflict, "the policy %s is at revision %d, not %d",
			name, p.Doc.Revision, *c.IfRevision)
	case p != nil && c.IfMissing:
		return api.NewProblem(api.RevisionConflict, "the policy %s exists already, at revision %d",
			name, p.Doc.Revision)
	}
	return nil
}

// existingPolicy returns a policy if it exists and meets the condition.
func (v *View) existingPolicy(name string, c Condition) (*Policy, *api.Problem) {
	p := v.Policy(name)
	problem := c.problem(name, p)
	if problem == nil && p == nil {
		problem = api.NewProblem(api.UnknownPolicy, "there is no policy %q", name)
	}
	return p, problem
}

// narrowedTo returns the condition for a command that changes these overrides of p, which may be nil.
func (c Condition) narrowedTo(p *Policy, ids []api.OverrideID) Condition {
	if !c.IgnoreOthers && !c.OnlyTarget || c.IfRevision == nil || p == nil || *c.IfRevision > p.Doc.Revision {
		return c
	}
	since := *c.IfRevision
	mayHaveChanged := func(id api.OverrideID) bool {
		if o := p.get(id); o != nil {
			return o.revision > since
		}
		return !c.OnlyTarget && p.history.mayHaveRemoved(id, since)
	}
	if !c.OnlyTarget && p.editedAfter(since) || slices.ContainsFunc(ids, mayHaveChanged) {
		return c
	}
	return Condition{}
}

// narrowedToDocument returns the condition for a command that replaces the document of p, which may be nil.
func (c Condition) narrowedToDocument(p *Policy) Condition {
	if c.OnlyTarget && c.IfRevision != nil && p != nil && *c.IfRevision <= p.Doc.Revision && !p.editedAfter(*c.IfRevision) {
		c.IfRevision = nil
	}
	return c
}

// editedAfter reports whether p's document has changed after a revision.
func (p *Policy) editedAfter(revision uint64) bool {
	return slices.ContainsFunc(p.history.documents, func(r *api.PolicyRevision) bool { return r.Revision > revision })
}
