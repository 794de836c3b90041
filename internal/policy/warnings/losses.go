package warnings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// These losses are hard to undo, so the command line asks first. Each kind gets at most one warning.

// Losses returns what writes of p's overrides take from their keys.
func Losses(p *api.Policy, changes []Change) []Warning {
	return slices.Concat(Dropped(p, changes), Ended(changes), MovedEnds(p, changes))
}

// Dropped names the billed limits that changes of p's overrides take from their keys.
func Dropped(p *api.Policy, changes []Change) []Warning {
	var lost []string
	couldMerge := false
	for _, c := range changes {
		if c.ID.Action == api.ActionBan {
			continue
		}
		after := c.New
		if after == nil {
			after = c.Old.Then
		}
		names := overrides.Dropped(p, cmp.Or(c.Applies, c.Old), after)
		if names == nil {
			continue
		}
		lost = append(lost, fmt.Sprintf("%s (%s)", c.ID, strings.Join(names, ", ")))
		couldMerge = couldMerge || c.New != nil && c.New.Limits != nil
	}
	list := billingLosses(lost)
	if couldMerge {
		const advice = "to change only some numbers, use %s instead, after undoing this write"
		list[0] = list[0].remedy(advice, "merge and ttl").command(advice, "--merge and --ttl")
	}
	return list
}

// Ended names the terms that writes end.
func Ended(changes []Change) []Warning {
	var lost []string
	for _, c := range changes {
		for _, old := range c.endedTerms() {
			lost = append(lost, fmt.Sprintf("what %s had: %s", c.ID, describe.Layer(old)))
		}
	}
	if lost == nil {
		return nil
	}
	return []Warning{warn("this replaces %s", safetext.Line(describe.Some(lost)))}
}

// MovedEnds names the temporary limits whose end a merge moves along with its own.
func MovedEnds(p *api.Policy, changes []Change) []Warning {
	var moved, withFlags []string
	for _, c := range changes {
		if c.New != nil && overrides.MovesEnd(p, c.Old, c.New) {
			const text = "%s: %s (%s %s keeps that)"
			moved = append(moved, fmt.Sprintf(text, c.ID, describe.Layer(c.Old), "the ttl", overrides.TTL(c.Old)))
			withFlags = append(withFlags, fmt.Sprintf(text, c.ID, describe.Layer(c.Old), "--ttl", overrides.TTL(c.Old)))
		}
	}
	if moved == nil {
		return nil
	}
	const problem = "a key's limits end together, so this also moves the end of "
	return []Warning{{
		Problem:   problem + safetext.Line(describe.Some(moved)),
		withFlags: problem + safetext.Line(describe.Some(withFlags)),
	}}
}

// DroppedByEdit is like [Dropped] for an edit of a policy's own limits and its plans.
func DroppedByEdit(old, next *api.Policy) []Warning {
	var lost []string
	note := func(subject string, before, after []api.Limit) {
		if names := overrides.DroppedLimits(before, after); names != nil {
			lost = append(lost, fmt.Sprintf("%s (%s)", subject, strings.Join(names, ", ")))
		}
	}
	note("policy "+old.Name, old.Limits, next.Limits)
	for _, plan := range policy.PlanNames(old) {
		if _, stays := next.Plans[plan]; stays {
			note("plan "+plan+" of "+old.Name, policy.PlanLimits(old, plan), policy.PlanLimits(next, plan))
		}
	}
	return billingLosses(lost)
}

func billingLosses(lost []string) []Warning {
	if lost == nil {
		return nil
	}
	return []Warning{warn("this drops a billed limit, or its overage, from %s", safetext.Line(describe.Some(lost)))}
}
