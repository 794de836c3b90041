package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// PutOverride adds an override to a policy, or replaces the one with the same key.
type PutOverride struct {
	Policy   string       `json:"name"`
	Override api.Override `json:"override"` // normalized, without the fields that the server sets
	Condition
	Note // its Reason is ignored in favor of Override.Reason
}

func (cmd *PutOverride) check() error { return policy.CheckOverrideSupported(&cmd.Override) }

func (cmd *PutOverride) apply(v *View, now uint64) *Result {
	o := &override{doc: cmd.Override}
	old, problem := v.existingPolicy(cmd.Policy, cmd.Condition)
	if problem != nil {
		return &Result{Err: problem}
	}
	existing := old.overrides.get(o.doc.Key)
	switch {
	case existing != nil && o.doc.TTL == 0 && existing.expires == 0 &&
		o.doc.Reason == existing.doc.Reason && o.doc.Action == existing.doc.Action &&
		slices.Equal(o.doc.Limits, existing.doc.Limits):
		stored := existing.toAPI(now)
		return &Result{Override: &stored, PolicyRevision: old.Doc.Revision, Unchanged: true}
	case existing == nil && v.overrideCount >= maxOverrides:
		return rejected(api.InvalidRequest,
			"the catalog already has the maximum of %d overrides; remove one first", maxOverrides)
	case !old.overrides.hasRoom(o.doc.Key):
		return rejected(api.InvalidRequest,
			"policy %s already has the maximum of %d different prefix lengths; "+
				"use a pattern of the same length as an existing one",
			cmd.Policy, maxPrefixes)
	}
	o.doc.Author, o.doc.At, o.doc.Revision = cmd.Author, cmd.At, v.Revision
	o.expires = expiresAt(now, o.doc.TTL)
	v.storePolicy(old.Doc, old.overrides.with(o), old.history.with(&api.PolicyRevision{
		Revision: v.Revision, Change: api.OverrideSet, TimeNS: now, Override: o.doc.Key,
		At: cmd.At, Author: cmd.Author, Reason: o.doc.Reason,
	}))
	stored := o.toAPI(now)
	return &Result{Override: &stored, Created: existing == nil, PolicyRevision: v.Revision}
}

// DeleteOverride removes an override from a policy.
type DeleteOverride struct {
	Policy string `json:"name"`
	Key    string `json:"key"`
	Condition
	Note
}

func (cmd *DeleteOverride) apply(v *View, now uint64) *Result {
	old, problem := v.existingPolicy(cmd.Policy, cmd.Condition)
	if problem != nil {
		return &Result{Err: problem}
	}
	o := old.overrides.get(cmd.Key)
	if o == nil {
		return rejected(api.NotFound, "policy %q has no override for %.140q", cmd.Policy, cmd.Key)
	}
	v.storePolicy(old.Doc, old.overrides.without(o), old.history.with(&api.PolicyRevision{
		Revision: v.Revision, Change: api.OverrideRemoved, TimeNS: now, Override: cmd.Key,
		At: cmd.At, Author: cmd.Author, Reason: cmd.Reason,
	}))
	return &Result{PolicyRevision: v.Revision}
}
