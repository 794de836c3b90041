package catalogfsm

import (
	"cmp"
	"reflect"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// PutPolicy creates or replaces a policy.
type PutPolicy struct {
	Policy    api.Policy `json:"policy"`               // normalized, with its ZoneRules; its revision is ignored
	IfMatch   *uint64    `json:"if_match,omitempty"`   // only if the policy exists at this revision
	AnyMatch  bool       `json:"any_match,omitempty"`  // only if the policy exists
	NoneMatch bool       `json:"none_match,omitempty"` // only if the policy does not exist

	Note
	RevertedTo uint64 `json:"reverted_to,omitempty"` // if not 0, the policy is a copy of this revision
}

func (cmd *PutPolicy) check() error { return policy.Supported(&cmd.Policy) }

func (cmd *PutPolicy) apply(v *View, now uint64) *Result {
	doc := cmd.Policy
	old := v.Policies[doc.Name]
	if p := checkPreconditions(doc.Name, old, cmd.IfMatch, cmd.AnyMatch, cmd.NoneMatch); p != nil {
		return &Result{Err: p}
	}
	change := api.PolicyCreated
	if old != nil {
		doc.Revision = old.Doc.Revision
		if reflect.DeepEqual(&doc, &old.Doc) {
			return &Result{Policy: &old.Doc, Unchanged: true}
		}
		change = api.PolicyEdited
	} else if len(v.Policies) >= maxPolicies {
		return rejected(api.InvalidRequest,
			"the catalog already has the maximum of %d policies; delete one first", maxPolicies)
	}
	if cmd.RevertedTo != 0 {
		change = api.PolicyReverted
	}
	doc.Revision = v.Revision
	previous := cmp.Or(old, noPolicy)
	v.storePolicy(doc, previous.overrides, previous.history.with(&api.PolicyRevision{
		Revision: v.Revision, Change: change, TimeNS: now, Document: &doc, RevertedTo: cmd.RevertedTo,
		At: cmd.At, Author: cmd.Author, Reason: cmd.Reason,
	}))
	return &Result{Policy: &doc, Created: old == nil}
}

// DeletePolicy deletes a policy.
type DeletePolicy struct {
	Name     string  `json:"name"`
	IfMatch  *uint64 `json:"if_match,omitempty"`  // only if the policy exists at this revision
	AnyMatch bool    `json:"any_match,omitempty"` // only if the policy exists
}

func (cmd *DeletePolicy) apply(v *View, _ uint64) *Result {
	old, problem := v.existingPolicy(cmd.Name, cmd.IfMatch, cmd.AnyMatch)
	if problem != nil {
		return &Result{Err: problem}
	}
	v.overrideCount -= old.overrides.n
	delete(v.Policies, cmd.Name)
	return &Result{}
}

// checkPreconditions returns a problem if old doesn't meet a command's conditions. old is nil if the policy
// doesn't exist.
func checkPreconditions(name string, old *Policy, match *uint64, anyMatch, noneMatch bool) *api.Problem {
	switch {
	case old == nil && match != nil:
		return api.NewProblem(api.RevisionConflict, "there is no policy %s, but the request expects revision %d",
			name, *match)
	case old == nil && anyMatch:
		return api.NewProblem(api.RevisionConflict, "there is no policy %s, but the request expects it to exist", name)
	case old != nil && match != nil && old.Doc.Revision != *match:
		return api.NewProblem(api.RevisionConflict, "the policy %s is at revision %d, not %d",
			name, old.Doc.Revision, *match)
	case old != nil && noneMatch:
		return api.NewProblem(api.RevisionConflict, "the policy %s exists already, at revision %d",
			name, old.Doc.Revision)
	}
	return nil
}

// existingPolicy returns a policy if it exists and meets a command's conditions.
func (v *View) existingPolicy(name string, match *uint64, anyMatch bool) (*Policy, *api.Problem) {
	p := v.Policies[name]
	problem := checkPreconditions(name, p, match, anyMatch, false)
	if problem == nil && p == nil {
		problem = api.NewProblem(api.UnknownPolicy, "there is no policy %s", name)
	}
	return p, problem
}
