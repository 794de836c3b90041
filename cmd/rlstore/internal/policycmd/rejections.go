package policycmd

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
)

// findRejection returns what the node would reject in the steps for docs[i] even with force, or nil. If the cluster
// can't be read, it sets remote.err.
func (p *plan) findRejection(ctx context.Context, c *client.Client, i int, remote *remotePolicy) error {
	old, next := &p.before[i], &p.docs[i].Policy
	if old.Revision != 0 && (old.Pool == nil) != (next.Pool == nil) {
		history, err := c.Revisions(ctx, old.Name)
		remote.err = cmp.Or(remote.err, err)
		if problem := catalogfsm.CheckKeepsCredits(history.Revisions, next); problem != nil {
			return problem
		}
	}
	return cmp.Or(p.checkRemovedPlans(i, remote.Overrides), p.checkVacatedPlans(i), p.checkPrefixes(i))
}

// checkRemovedPlans finds a plan that docs[i] removes, although keys would still have it after the changes.
func (p *plan) checkRemovedPlans(i int, stacks iter.Seq[api.Override]) error {
	keys := map[string]int{} // by removed plan
	for plan := range p.before[i].Plans {
		if _, stays := p.docs[i].Policy.Plans[plan]; !stays {
			keys[plan] = 0
		}
	}
	if len(keys) == 0 {
		return nil
	}
	count := func(stack *api.Override, delta int) {
		for _, layer := range overrides.Of(stack) {
			if _, isRemoved := keys[layer.Plan]; isRemoved {
				keys[layer.Plan] += delta
			}
		}
	}
	for stack := range stacks {
		count(&stack, 1)
	}
	for _, c := range p.overrides[i] {
		count(c.Old, -1)
	}
	for _, plan := range slices.Sorted(maps.Keys(keys)) {
		if keys[plan] > 0 {
			return catalogfsm.PlanInUse(p.before[i].Name, plan, keys[plan])
		}
	}
	return nil
}

// checkVacatedPlans finds a removed plan that doesn't fit the new policy, where it must stay until its keys have moved.
func (p *plan) checkVacatedPlans(i int) error {
	first := withVacatedPlans(p.docs[i].Policy, &p.before[i], p.overrides[i])
	if len(first.Plans) == len(p.docs[i].Policy.Plans) {
		return nil
	}
	text, _ := json.Marshal(first) // only strings and numbers
	if _, errs := policydoc.Parse(text, first.Name); len(errs) > 0 {
		return api.NewProblem(api.Conflict, "a removed plan doesn't fit the new limits (%s: %s); "+
			"move its keys in a separate change first", errs[0].Path, errs[0].Message)
	}
	return nil
}

// checkPrefixes finds a list whose patterns alone exceed [catalogfsm.MaxPrefixes].
func (p *plan) checkPrefixes(i int) error {
	countLengths := func(list []api.Override, areBans bool) int {
		lengths := map[int]bool{}
		for _, o := range list {
			if prefix, isPattern := api.CutPattern(o.Key); isPattern && overrides.IsBan(&o) == areBans {
				lengths[len(prefix)] = true
			}
		}
		return len(lengths)
	}
	for _, areBans := range []bool{false, true} {
		limit := max(catalogfsm.MaxPrefixes, countLengths(p.stored[i], areBans))
		if countLengths(p.docs[i].Overrides, areBans) > limit {
			return catalogfsm.TooManyPrefixes(p.docs[i].Policy.Name)
		}
	}
	return nil
}
