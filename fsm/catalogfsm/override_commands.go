package catalogfsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// PutOverride adds an override to a policy, or replaces the one with the same key or network.
type PutOverride struct {
	Policy   string       `json:"name"`
	Override api.Override `json:"override"` // normalized, without the fields that the server sets
	Condition
	Note // its Reason is ignored in favor of Override.Reason
}

func (cmd *PutOverride) check() error { return policy.CheckOverrideSupported(&cmd.Override) }

func (cmd *PutOverride) apply(v *View, now uint64) *Result {
	edit := EditOverrides{Policy: cmd.Policy, Put: []api.Override{cmd.Override}, Condition: cmd.Condition}
	edit.Note = Note{Author: cmd.Author, At: cmd.At, Reason: cmd.Override.Reason}
	res := edit.apply(v, now)
	if res.Err != nil {
		return res
	}
	stored := v.Policy(cmd.Policy).overrides.get(cmd.Override.ID()).toAPI(now)
	return &Result{
		Override: &stored, Created: res.Edit.Created > 0, Unchanged: res.Unchanged, PolicyRevision: res.Edit.Revision,
	}
}

// DeleteOverride removes an override from a policy.
type DeleteOverride struct {
	Policy  string `json:"name"`
	Key     string `json:"key"`
	Network string `json:"network,omitempty"` // instead of Key; needs format 3
	Condition
	Note
}

func (cmd *DeleteOverride) apply(v *View, now uint64) *Result {
	id := api.OverrideID{Key: cmd.Key, Network: cmd.Network}
	edit := EditOverrides{Policy: cmd.Policy, Delete: []api.OverrideID{id}, Condition: cmd.Condition, Note: cmd.Note}
	res := edit.apply(v, now)
	switch {
	case res.Err != nil:
		return res
	case !res.Unchanged:
		return &Result{PolicyRevision: res.Edit.Revision}
	case id.Network != "":
		return rejected(api.NotFound, "policy %q has no override for the %s", cmd.Policy, id)
	case v.Policy(cmd.Policy).overrides.get(api.OverrideID{Network: cmd.Key}) != nil:
		return rejected(api.NotFound, "policy %q has an override for the network %s, but none for that key; "+
			"use --network or ?network=", cmd.Policy, cmd.Key)
	}
	return rejected(api.NotFound, "policy %q has no override for %.140q", cmd.Policy, cmd.Key)
}

// EditOverrides changes many overrides of a policy in one revision, or none of them. It needs format 3.
type EditOverrides struct {
	Policy string           `json:"name"`
	Put    []api.Override   `json:"put,omitempty"`    // as in [PutOverride]
	Delete []api.OverrideID `json:"delete,omitempty"` // those that don't exist are ignored
	Condition
	Note
}

func (cmd *EditOverrides) check() error {
	for i := range cmd.Put {
		if err := policy.CheckOverrideSupported(&cmd.Put[i]); err != nil {
			return fmt.Errorf("put[%d]: %w", i, err)
		}
	}
	ids := cmd.ids()
	seen := make(map[api.OverrideID]bool, len(ids))
	for _, id := range ids {
		if seen[id] {
			return api.NewProblem(api.InvalidRequest, "the request changes %.140q twice; keep one of the changes", id)
		}
		seen[id] = true
	}
	return nil
}

func (cmd *EditOverrides) ids() []api.OverrideID {
	ids := slices.Clone(cmd.Delete)
	for i := range cmd.Put {
		ids = append(ids, cmd.Put[i].ID())
	}
	return ids
}

func (cmd *EditOverrides) apply(v *View, now uint64) *Result {
	old, problem := v.existingPolicy(cmd.Policy, cmd.Condition.narrowedTo(v.Policy(cmd.Policy), cmd.ids()))
	if problem != nil {
		return &Result{Err: problem}
	}
	counts := &api.OverrideEditResult{Revision: old.Doc.Revision}
	var set, removed []*override
	for _, id := range cmd.Delete {
		if o := old.overrides.get(id); o != nil {
			removed = append(removed, o)
		}
	}
	for _, doc := range cmd.Put {
		if problem := policy.CheckOverrideFits(&old.Doc, &doc); problem != nil {
			return &Result{Err: problem}
		}
		existing := old.overrides.get(doc.ID())
		switch {
		case existing == nil:
			counts.Created++
		case existing.isUnchangedBy(&doc):
			continue
		default:
			counts.Updated++
		}
		doc.Author, doc.At, doc.Revision = cmd.Author, cmd.At, v.Revision
		o := newOverride(doc, expiresAt(now, doc.TTL))
		if o.expires != 0 {
			o.then = existing.permanentPlan()
		}
		set = append(set, o)
	}
	counts.Deleted, counts.Unchanged = len(removed), len(cmd.Put)+len(cmd.Delete)-len(set)-len(removed)
	if len(set)+len(removed) == 0 {
		return &Result{Edit: counts, Unchanged: true}
	}
	next, limit := old.overrides.ending(v.Revision, removed).with(set...), maxOverrides(v.Format)
	if added := next.count() - old.overrides.count(); added > 0 && v.overrideCount+added > limit {
		return rejected(api.InvalidRequest, "the catalog would have more than the maximum of %d overrides; "+
			"remove %d first", limit, v.overrideCount+added-limit)
	}
	if len(next.prefixLengths) > max(maxPrefixes, len(old.overrides.prefixLengths)) {
		return rejected(api.InvalidRequest,
			"policy %s already has the maximum of %d different prefix lengths; "+
				"use a pattern of the same length as an existing one",
			cmd.Policy, maxPrefixes)
	}
	v.storePolicy(old.Doc, next, old.history.with(cmd.historyEntry(v.Revision, now, set, removed)))
	v.noteOverrideEdits(cmd.Policy, slices.Concat(set, removed))
	counts.Revision = v.Revision
	return &Result{Edit: counts}
}

// historyEntry names the override if only one has changed, and otherwise counts them.
func (cmd *EditOverrides) historyEntry(revision, now uint64, set, removed []*override) *api.PolicyRevision {
	r := &api.PolicyRevision{Revision: revision, TimeNS: now, At: cmd.At, Author: cmd.Author, Reason: cmd.Reason}
	switch {
	case len(set)+len(removed) > 1:
		r.Change, r.Set, r.Removed = api.OverridesEdited, len(set), len(removed)
	case len(set) == 1:
		r.Change, r.Override, r.Network = api.OverrideSet, set[0].id().Key, set[0].id().Network
		r.Reason, r.Plan = cmp.Or(r.Reason, set[0].note.Value().Reason), set[0].assignment().Plan
	default:
		r.Change, r.Override, r.Network = api.OverrideRemoved, removed[0].id().Key, removed[0].id().Network
	}
	return r
}
