package catalogfsm

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// PutPolicy creates or replaces a policy.
type PutPolicy struct {
	Policy api.Policy `json:"policy"` // normalized, with its ZoneRules; its revision is ignored
	Condition

	Note
	RevertedTo uint64 `json:"reverted_to,omitempty"` // if not 0, the policy is a copy of this revision
}

func (cmd *PutPolicy) check() error { return policy.CheckSupported(&cmd.Policy) }

func (cmd *PutPolicy) apply(v *View, now uint64) *Result {
	doc := cmd.Policy
	old := v.Policy(doc.Name)
	if p := cmd.Condition.narrowedToDocument(old).problem(doc.Name, old); p != nil {
		return &Result{Err: p}
	}
	change := api.PolicyCreated
	if old != nil {
		doc.Revision = old.Doc.Revision
		if reflect.DeepEqual(&doc, &old.Doc) {
			return &Result{Policy: &old.Doc, Unchanged: true}
		}
		if p := cmp.Or(old.overrides.checkPlans(&doc), CheckKeepsCredits(old.Revisions(), &doc)); p != nil {
			return &Result{Err: p}
		}
		if poolsOf(&doc) != poolsOf(&old.Doc) {
			v.notePastPools(&old.Doc, now)
		}
		change = api.PolicyEdited
	} else if v.PolicyCount() >= maxPolicies {
		return rejected(api.InvalidRequest,
			"the catalog already has the maximum of %d policies; delete one first", maxPolicies)
	}
	if cmd.RevertedTo != 0 {
		change = api.PolicyReverted
	}
	doc.Revision = v.Revision
	previous := cmp.Or(old, noPolicy)
	v.storePolicy(doc, previous.afterEdit(&doc), previous.history.with(&api.PolicyRevision{
		Revision: v.Revision, Change: change, TimeNS: now, Document: &doc, RevertedTo: cmd.RevertedTo,
		At: cmd.At, Author: cmd.Author, Reason: cmd.Reason,
	}))
	v.noteEdit(doc.Name)
	return &Result{Policy: &doc, Created: old == nil}
}

// CheckKeepsCredits returns a problem if doc would separate a policy's keys from their credits: a pool moves all keys
// to one slot. It looks at all documents in the policy's history, because credits outlast the field.
func CheckKeepsCredits(revisions []api.PolicyRevision, doc *api.Policy) *api.Problem {
	conflicts := func(r api.PolicyRevision) bool {
		hadCredits := r.Document != nil && policy.HasCredits(r.Document)
		return hadCredits && (len(r.Document.Pool) > 0) != (len(doc.Pool) > 0)
	}
	if !slices.ContainsFunc(revisions, conflicts) {
		return nil
	}
	return api.NewProblem(api.Conflict, "a pool can't be added to or removed from policy %s, because its keys would "+
		"move away from their credits; use a new policy, or raise the pool's limits instead of removing it", doc.Name)
}

// ErrCreatedAgain is the error for a purge that finds a new policy with the name of the deleted one.
var ErrCreatedAgain = api.NewProblem(api.Conflict, "the policy has been created again, so the purge has stopped")

// DeletePolicy deletes a policy.
type DeletePolicy struct {
	Name string `json:"name"`
	Condition
}

func (cmd *DeletePolicy) apply(v *View, now uint64) *Result {
	old, problem := v.existingPolicy(cmd.Name, cmd.Condition)
	if problem != nil {
		return &Result{Err: problem}
	}
	v.uncount(old)
	v.notePastPools(&old.Doc, now)
	v.policies = v.policies.without(cmd.Name)
	v.noteEdit(cmd.Name)
	return &Result{}
}
