package catalogfsm

import "github.com/rlstore/rlstore/api"

// Condition is what must hold for a command to change a policy. The zero value always holds.
type Condition struct {
	IfRevision *uint64 `json:"if_match,omitempty"`   // the policy exists at this revision
	IfExists   bool    `json:"any_match,omitempty"`  // the policy exists
	IfMissing  bool    `json:"none_match,omitempty"` // the policy does not exist; only for [PutPolicy]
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
