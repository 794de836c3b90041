package catalogfsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// PutOverride writes a layer of a key, a pattern or a network.
type PutOverride struct {
	Policy   string       `json:"name"`
	Override api.Override `json:"override"` // normalized, without the fields that the server sets
	Condition
	Note // its Reason is ignored in favor of Override.Reason

	Clock Clock `json:"clock,omitzero"` // see [Command.WithClock]
}

func (cmd *PutOverride) check() error { return policy.CheckOverrideSupported(&cmd.Override) }

func (cmd *PutOverride) apply(v *View, now uint64) *Result {
	edit := EditOverrides{Policy: cmd.Policy, Put: []api.Override{cmd.Override}, Condition: cmd.Condition, Clock: cmd.Clock}
	edit.Note = Note{Author: cmd.Author, At: cmd.At, Reason: cmd.Override.Reason}
	res := edit.apply(v, now)
	if res.Err != nil {
		return res
	}
	stored := v.Policy(cmd.Policy).get(cmd.Override.ID()).toAPI(now)
	if res.Edit.Replaced != nil {
		stored.Replaced = res.Edit.Replaced.Overrides
	}
	return &Result{
		Override: &stored, Created: res.Edit.Created > 0, Unchanged: res.Unchanged, PolicyRevision: res.Edit.Revision,
	}
}

// DeleteOverride removes an override from a policy.
type DeleteOverride struct {
	Policy  string `json:"name"`
	Key     string `json:"key"`
	Network string `json:"network,omitempty"` // instead of Key; needs format 3
	Action  string `json:"action,omitempty"`  // as in [api.OverrideID]; needs format 5, or 11 for allow and deny
	Kind    string `json:"kind,omitempty"`    // likewise; needs format 11
	Condition
	Note
}

func (cmd *DeleteOverride) id() api.OverrideID {
	return api.OverrideID{Key: cmd.Key, Network: cmd.Network, Action: cmd.Action, Kind: cmd.Kind}
}

func (cmd *DeleteOverride) apply(v *View, now uint64) *Result {
	id := cmd.id()
	edit := EditOverrides{Policy: cmd.Policy, Delete: []api.OverrideID{id}, Condition: cmd.Condition, Note: cmd.Note}
	edit.liftsAllBans = id.Action == api.ActionBan
	res := edit.apply(v, now)
	switch {
	case res.Err != nil:
		return res
	case !res.Unchanged, id.IsNamed():
		return &Result{PolicyRevision: res.Edit.Revision, Unchanged: res.Unchanged}
	case v.Policy(cmd.Policy).bans.get(id) != nil:
		return rejected(api.NotFound, "policy %q has a ban of %.140q, but no override beneath it; "+
			"to lift the ban, use --action ban or ?action=ban", cmd.Policy, id)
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

	Clock Clock `json:"clock,omitzero"` // see [Command.WithClock]

	liftsAllBans bool // a deletion also lifts the ban beneath a file's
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
	ids := make([]api.OverrideID, 0, len(cmd.Delete)+len(cmd.Put))
	for _, id := range cmd.Delete {
		ids = append(ids, id.Target())
	}
	for i := range cmd.Put {
		ids = append(ids, cmd.Put[i].ID())
	}
	return ids
}

func (cmd *EditOverrides) apply(v *View, now uint64) *Result {
	v.followClock(cmd.Clock, now)
	old, problem := v.existingPolicy(cmd.Policy, cmd.Condition.narrowedTo(v.Policy(cmd.Policy), cmd.ids()))
	if problem != nil {
		return &Result{Err: problem}
	}
	counts := &api.OverrideEditResult{Revision: old.Doc.Revision}
	var edit overrideEdit
	for _, id := range cmd.Delete {
		problem = cmp.Or(problem, edit.remove(old, id, cmd.liftsAllBans, v.Revision))
	}
	for _, doc := range cmd.Put {
		doc.Author, doc.At, doc.Revision = cmd.Author, cmd.At, v.Revision
		problem = cmp.Or(problem, edit.put(old, doc, v.expiryOf(&doc, now), now, counts))
	}
	if problem != nil {
		return &Result{Err: problem}
	}
	set, removed := edit.set, edit.removed
	counts.Deleted, counts.Unchanged = len(removed), len(cmd.Put)+len(cmd.Delete)-len(set)-len(removed)
	if len(set)+len(removed) == 0 {
		return &Result{Edit: counts, Unchanged: true}
	}
	rest := func(o *override) *override { return edit.rests[o] }
	next, limit := old.shortened(v.Revision, removed, rest).with(set), maxOverrides(v.Format)
	if added := next.count() - old.count(); added > 0 && v.overrideCount+added > limit {
		return rejected(api.InvalidRequest, "the catalog would have more than the maximum of %d overrides; "+
			"remove %d first", limit, v.overrideCount+added-limit)
	}
	if next.overrides.hasOutgrown(old.overrides) || next.bans.hasOutgrown(old.bans) {
		return &Result{Err: TooManyPrefixes(cmd.Policy)}
	}
	isBulk := formats.BulkChanges.In(v.Format) && len(cmd.Put)+len(cmd.Delete) > maxManualEdit
	change := overrideChange{PolicyRevision: cmd.historyEntry(v, now, &edit), IsBulk: isBulk}
	v.storePolicy(old.Doc, next, old.history.withOverrideChange(change))
	v.noteOverrideEdits(cmd.Policy, slices.Concat(set, removed))
	counts.Revision = v.Revision
	return &Result{Edit: counts}
}

// overrideEdit collects the changes of an [EditOverrides].
type overrideEdit struct {
	set     []*override             // the new stacks
	removed []*override             // the old stacks that lose layers
	rests   map[*override]*override // what is left of those

	// For the history of a single change.
	lastWrite   api.Override
	lastRemoval api.OverrideID
}

// hasTerms reports whether the rules of stack_edits.go apply to an id, instead of those of layers.go.
func (p *Policy) hasTerms(id api.OverrideID) bool {
	return formats.Terms.In(p.format) && id.Action != api.ActionBan
}

func (e *overrideEdit) remove(p *Policy, id api.OverrideID, liftsAllBans bool, revision uint64) (problem *api.Problem) {
	old := p.get(id.Target())
	if old == nil {
		return nil
	}
	rest, found := old.then, true
	if p.hasTerms(id) {
		rest, found, problem = p.remove(old, id, revision)
	} else if liftsAllBans {
		rest = nil
	}
	if found {
		if e.rests == nil {
			e.rests = map[*override]*override{}
		}
		e.removed, e.rests[old], e.lastRemoval = append(e.removed, old), rest, id
	}
	return problem
}

func (e *overrideEdit) put(p *Policy, doc api.Override, expires, now uint64,
	counts *api.OverrideEditResult) *api.Problem {
	if problem := policy.CheckOverrideFits(&p.Doc, &doc, p.format); problem != nil {
		return problem
	}
	old := p.get(doc.ID())
	var next *override
	var lost []api.Override
	if p.hasTerms(doc.ID()) {
		var problem *api.Problem
		if next, problem = p.put(old, doc, expires); problem != nil || old.isSameStack(next) {
			return problem
		}
		lost = old.endedBy(next, now)
	} else {
		next = p.tableOf(doc.ID()).write(&p.Doc, doc, expires, p.format)
		if old != nil && next.isBan() {
			next = next.banOver(old)
		}
		if next == nil || old != nil && old.isUnchangedBy(next) {
			return nil
		}
		lost = old.replacedBy(next, now)
	}
	if old == nil {
		counts.Created++
	} else {
		counts.Updated++
	}
	if formats.Layers.In(p.format) {
		noteReplaced(counts, lost)
	}
	e.set, e.lastWrite = append(e.set, next), doc
	return nil
}

func noteReplaced(result *api.OverrideEditResult, lost []api.Override) {
	if lost == nil {
		return
	}
	r := cmp.Or(result.Replaced, new(api.ReplacedOverrides))
	r.Overrides = append(r.Overrides, lost[:min(len(lost), api.MaxReplaced-len(r.Overrides))]...)
	r.Total += len(lost)
	result.Replaced = r
}

// historyEntry names the override if only one has changed, and otherwise counts them.
func (cmd *EditOverrides) historyEntry(v *View, now uint64, e *overrideEdit) *api.PolicyRevision {
	r := &api.PolicyRevision{Revision: v.Revision, TimeNS: now, At: cmd.At, Author: cmd.Author, Reason: cmd.Reason}
	switch {
	case len(e.set)+len(e.removed) > 1:
		r.Change, r.Set, r.Removed = api.OverridesEdited, len(e.set), len(e.removed)
	case len(e.set) == 1:
		doc := &e.lastWrite
		r.Change, r.Override, r.Network = api.OverrideSet, doc.Key, doc.Network
		r.Reason, r.Plan = cmp.Or(r.Reason, doc.Reason), doc.Plan
		if doc.Action == api.ActionBan {
			r.Change = api.BanSet
		} else if formats.Layers.In(v.Format) {
			r.Action = doc.Action
		}
		if formats.LimitsInHistory.In(v.Format) {
			r.Limits = doc.Limits
		}
		if formats.Terms.In(v.Format) {
			r.Kind = policy.KindOf(doc)
		}
	default:
		id := e.lastRemoval
		r.Change, r.Override, r.Network = removalOf(id), id.Key, id.Network
		if formats.Terms.In(v.Format) && id.Action != api.ActionBan {
			r.Kind, r.Action = id.Kind, id.Action
		}
	}
	return r
}
