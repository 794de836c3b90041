package policycmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policydoc"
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
		before, after := c.old, c.new
		switch {
		case c.id.Action == api.ActionBan:
			continue
		case c.applies != nil:
			before = c.applies
		}
		switch {
		case after == nil:
			after = c.old.Then
		case after.Merge:
			limits, err := policydoc.Merge(p, before, after.LimitFields)
			if err != nil { // the node will refuse it
				continue
			}
			after = &api.Override{Limits: limits}
		}
		names := policy.Dropped(p, before, after)
		if names == nil {
			continue
		}
		lost = append(lost, fmt.Sprintf("%s (%s)", c.id, strings.Join(names, ", ")))
		if c.new != nil && c.new.Limits != nil {
			advice = "; to change only some numbers, use 'rlstore policy override set --merge'"
		}
	}
	return billingWarning(lost, advice)
}

// droppedByEdit is like droppedWarning for an edit of a policy's own limits and its plans.
func droppedByEdit(old, next *api.Policy) string {
	var lost []string
	note := func(subject string, before, after []api.Limit) {
		if names := policy.DroppedLimits(before, after); names != nil {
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
