package policycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

// applier carries out a plan. Each request names the revision that the plan saw, or that the request before it
// created, so it never overwrites an edit that the user couldn't see.
type applier struct {
	client *client.Client
	edit   *cli.EditOptions
	result applyResult
	zones  map[string][]api.ZoneShift // the rules in the node's responses, by time zone
}

// target is a policy that steps change.
type target struct {
	name            string
	revision        uint64 // the one that the next step expects; 0 if the policy must not exist
	leavesOverrides bool   // no step touches the overrides, so other people's changes to them don't matter
	isForced        bool   // see [plan.isForced]

	// planned is the revision that the plan saw, if the policy had plans, and otherwise 0. A billing service may assign
	// them all the time, so each step then only requires that what it replaces is unchanged.
	planned uint64
	stored  uint64 // the revision after the last put of the document, or 0
}

// condition returns the condition for a step whose subject was last seen at a revision.
func (t *target) condition(seen uint64) client.PolicyOption {
	if t.planned == 0 {
		return client.IfMatch(t.revision)
	}
	return client.IfUnchangedSince(seen)
}

// step is one request, which the cluster applies entirely or not at all.
type step struct {
	*target
	change string // what the plan expects it to change, or "" for nothing
	send   func(context.Context) error
}

// apply runs the steps of p until one fails.
func (a *applier) apply(ctx context.Context, p *plan) error {
	steps, applied := a.steps(p), 0
	for i, s := range steps {
		if err := a.run(ctx, s); err != nil {
			return a.stop(applied, steps[i:], err)
		}
		if s.change != "" {
			applied++
		}
	}
	return nil
}

// steps deletes policies last, so that the old name of a renamed policy works until the new one does.
func (a *applier) steps(p *plan) (steps []step) {
	for i, d := range p.docs {
		t := &target{name: d.Policy.Name, revision: p.before[i].Revision, leavesOverrides: !d.HasOverrides}
		if len(p.before[i].Plans) > 0 {
			t.planned = t.revision
		}
		first := withVacatedPlans(d.Policy, &p.before[i], p.overrides[i])
		vacatesPlans := len(first.Plans) > len(d.Policy.Plans)
		t.isForced = p.isForced[t.name] || vacatesPlans // the hazards of those plans end with them
		differs := len(changedFields(p.before[i], d.Policy)) > 0
		put := step{target: t, send: func(ctx context.Context) error {
			// Before its overrides change, an unchanged policy is sent too, to show that it is still unchanged.
			if old := &p.before[i]; len(p.overrides[i]) == 0 && a.isCurrent(old, first) {
				a.result.Policies = append(a.result.Policies, *old)
				a.result.verbs = append(a.result.verbs, "unchanged")
				return nil
			}
			return a.putPolicy(ctx, t, first, differs)
		}}
		if t.revision == 0 {
			put.change = "create policy " + t.name
		} else if differs {
			put.change = "change policy " + t.name
		}
		steps = append(steps, put)
		for _, edit := range policydoc.SplitEdit(splitChanges(p.overrides[i])) {
			count := describe.Count(len(edit.Put)+len(edit.Delete), "override", "overrides")
			steps = append(steps, step{t, fmt.Sprintf("change %s of policy %s", count, t.name),
				func(ctx context.Context) error { return a.editOverrides(ctx, t, edit) }})
		}
		if vacatesPlans {
			steps = append(steps, step{t, "remove plans of policy " + t.name,
				func(ctx context.Context) error { return a.putPolicy(ctx, t, d.Policy, true) }})
		}
	}
	for _, old := range p.doomed {
		t := &target{name: old.Name, revision: old.Revision}
		steps = append(steps, step{t, "delete policy " + t.name,
			func(ctx context.Context) error { return a.deletePolicy(ctx, t) }})
	}
	return steps
}

// isCurrent reports whether storing next would leave old as it is. Time zone rules come from the node's clock and time
// zone data, so they are unknown until one policy with the same zone has been sent.
func (a *applier) isCurrent(old *api.Policy, next api.Policy) bool {
	rules, isKnown := a.zones[next.TimeZone]
	if !isKnown && next.TimeZone != "" {
		return false
	}
	next.Revision, next.ZoneRules = old.Revision, rules
	return reflect.DeepEqual(toMap(old), toMap(next))
}

// withVacatedPlans adds the old plans that can only be removed after the changes have moved their keys.
func withVacatedPlans(p api.Policy, old *api.Policy, changes []warnings.Change) api.Policy {
	plans := map[string][]api.Limit{}
	dropped := warnings.MissingLimits(old.Limits, p.Limits)
	isDropped := func(l api.Limit) bool { return slices.Contains(dropped, l.Name) }
	for _, c := range changes {
		for _, o := range overrides.Of(c.Old) {
			if limits, ok := old.Plans[o.Plan]; ok {
				plans[o.Plan] = slices.DeleteFunc(slices.Clone(limits), isDropped)
			}
		}
	}
	maps.Copy(plans, p.Plans)
	p.Plans = plans
	return p
}

func (a *applier) putPolicy(ctx context.Context, t *target, p api.Policy, differs bool) (err error) {
	verb := "created"
	if t.revision == 0 {
		p, err = a.client.CreatePolicy(ctx, p, a.edit.Options()...)
	} else {
		verb = "changed"
		edit := *a.edit
		edit.Force = edit.Force || t.isForced
		p, err = a.client.PutPolicy(ctx, p, append(edit.Options(), t.condition(cmp.Or(t.stored, t.planned)))...)
	}
	if err != nil {
		return err
	}
	a.zones[p.TimeZone] = p.ZoneRules
	if p.Revision == t.revision || t.planned != 0 && !differs {
		verb = "unchanged"
	}
	if last := len(a.result.Policies) - 1; t.stored != 0 { // the second put replaces the result of the first
		a.result.Policies, a.result.verbs = a.result.Policies[:last], a.result.verbs[:last]
	}
	t.revision, t.stored = p.Revision, p.Revision
	a.result.Policies, a.result.verbs = append(a.result.Policies, p), append(a.result.verbs, verb)
	return nil
}

func (a *applier) editOverrides(ctx context.Context, t *target, edit api.OverrideEdit) error {
	r, err := a.client.EditOverrides(ctx, t.name, edit, append(a.edit.Options(), t.condition(t.planned))...)
	if err != nil {
		return err
	}
	t.revision = r.Revision
	a.result.Policies[len(a.result.Policies)-1].Revision = r.Revision
	if earlier := a.result.Overrides[t.name]; earlier != nil {
		r.Created, r.Updated, r.Deleted = r.Created+earlier.Created, r.Updated+earlier.Updated, r.Deleted+earlier.Deleted
		r.Replaced = joinReplaced(earlier.Replaced, r.Replaced)
	}
	a.result.Overrides[t.name] = &r
	a.result.countBans(t.name, edit)
	return nil
}

func (a *applier) deletePolicy(ctx context.Context, t *target) error {
	if err := a.client.DeletePolicy(ctx, t.name, append(a.edit.Options(), client.IfMatch(t.revision))...); err != nil {
		return err
	}
	a.result.Deleted = append(a.result.Deleted, t.name)
	return nil
}

// run sends a step, and sends it again if only harmless changes got in its way.
func (a *applier) run(ctx context.Context, s step) error {
	for {
		err := s.send(ctx)
		if !errors.Is(err, client.ErrRevisionConflict) || errors.Is(err, client.ErrOutcomeUnknown) {
			return err
		}
		if s.planned != 0 || !a.skipHarmlessRevisions(ctx, s.target) {
			return fmt.Errorf("someone changed it while this command was running, and their change stays (%s); "+
				"see 'rlstore policy history %s' and 'rlstore policy diff', then apply again", cli.ErrorText(err), s.name)
		}
	}
}

// maxHarmlessRevisions is less than the number of changes to overrides that a history keeps without gaps. So if there
// are no more than this, none is missing.
const maxHarmlessRevisions = 16

// skipHarmlessRevisions moves t to the policy's current revision, if no change since then matters to the plan. For
// example, each temporary override that expires creates a revision.
func (a *applier) skipHarmlessRevisions(ctx context.Context, t *target) bool {
	history, err := a.client.Revisions(ctx, t.name)
	newer := slices.IndexFunc(history.Revisions, func(r api.PolicyRevision) bool { return r.Revision == t.revision })
	if err != nil || newer < 1 || newer > maxHarmlessRevisions {
		return false
	}
	for _, r := range history.Revisions[:newer] {
		if harmless := r.Expired > 0 || r.Document == nil && t.leavesOverrides; !harmless {
			return false
		}
	}
	t.revision = history.Revisions[0].Revision
	return true
}

// stop records the outcome of the remaining steps. The first of them failed with err.
func (a *applier) stop(applied int, rest []step, err error) error {
	total := applied
	for i, s := range rest {
		if i == 0 && errors.Is(err, client.ErrOutcomeUnknown) {
			a.result.Unknown = cmp.Or(s.change, "store policy "+s.name+" again")
		} else if s.change != "" {
			a.result.NotApplied = append(a.result.NotApplied, s.change)
		} else {
			continue
		}
		total++
	}
	return cli.StoppedAfter(applied, total, cli.WithSubject("policy "+rest[0].name, err))
}
