package policycmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/layers"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

// confirmLosses asks one question about all warnings that aren't empty.
func confirmLosses(a *cli.App, confirmation *cli.Confirmation, warnings ...string) error {
	warnings = slices.DeleteFunc(warnings, func(w string) bool { return w == "" })
	if len(warnings) == 0 {
		return nil
	}
	return a.ConfirmOrWarn(confirmation, strings.Join(warnings, "\nwarning: "))
}

func printWarnings(w io.Writer, warnings []string) {
	for _, text := range warnings {
		fmt.Fprintln(w, "warning:", text)
	}
}

// droppedWarning names the billed limits that changes of p's overrides take from their keys, or returns "".
func droppedWarning(p *api.Policy, changes []overrideChange) string {
	var lost []string
	advice := ""
	for _, c := range changes {
		if c.id.Action == api.ActionBan {
			continue
		}
		after := c.new
		if after == nil {
			after = c.old.Then
		}
		names := layers.Dropped(p, cmp.Or(c.applies, c.old), after)
		if names == nil {
			continue
		}
		lost = append(lost, fmt.Sprintf("%s (%s)", c.id, strings.Join(names, ", ")))
		if c.new != nil && c.new.Limits != nil {
			advice = "; to change only some numbers, use --merge and --ttl instead, after undoing this write"
		}
	}
	return billingWarning(lost, advice)
}

// endedTerms returns the layers with terms that a write is about to end.
func (c overrideChange) endedTerms() []*api.Override {
	if c.applies == nil || c.applies.ID() != c.id {
		return nil
	}
	return layers.EndedTerms(c.applies, c.new)
}

// endedWarning names the terms that writes are about to end, or returns "".
func endedWarning(changes []overrideChange) string {
	var lost []string
	for _, c := range changes {
		for _, old := range c.endedTerms() {
			lost = append(lost, fmt.Sprintf("what %s had: %s", c.id, describe.Layer(old)))
		}
	}
	if lost == nil {
		return ""
	}
	return "this replaces " + safetext.Line(someNames(lost))
}

// movedEndWarning names the temporary limits whose end a merge would move along with its own, or returns "".
func movedEndWarning(p *api.Policy, changes []overrideChange) string {
	var moved []string
	for _, c := range changes {
		if layers.MovesEnd(p, c.old, c.new) {
			text := fmt.Sprintf("%s: %s (--ttl %s keeps that)", c.id, describe.Layer(c.old), layers.TTL(c.old))
			moved = append(moved, text)
		}
	}
	if moved == nil {
		return ""
	}
	return "a key's limits end together, so this also moves the end of " + safetext.Line(someNames(moved))
}

// droppedByEdit is like droppedWarning for an edit of a policy's own limits and its plans.
func droppedByEdit(old, next *api.Policy) string {
	var lost []string
	note := func(subject string, before, after []api.Limit) {
		if names := layers.DroppedLimits(before, after); names != nil {
			lost = append(lost, fmt.Sprintf("%s (%s)", subject, strings.Join(names, ", ")))
		}
	}
	note("policy "+old.Name, old.Limits, next.Limits)
	for _, plan := range policy.PlanNames(old) {
		if _, stays := next.Plans[plan]; stays {
			note("plan "+plan+" of "+old.Name, policy.PlanLimits(old, plan), policy.PlanLimits(next, plan))
		}
	}
	return billingWarning(lost, "")
}

func billingWarning(lost []string, advice string) string {
	if lost == nil {
		return ""
	}
	return "this drops a billed limit, or its overage, from " + safetext.Line(someNames(lost)) + advice
}
