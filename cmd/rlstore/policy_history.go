package main

import (
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newPolicyHistory(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "history NAME",
		Short:       "Show recent changes to a policy and its overrides",
		Example:     `  rlstore policy history api`,
		Annotations: reads(""),
		Args:        argsBetween(1, 1),
		RunE:        func(cmd *cobra.Command, args []string) error { return runPolicyHistory(cmd, a, args[0]) },
	}
}

func runPolicyHistory(cmd *cobra.Command, a *app, name string) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	list, err := c.Revisions(cmd.Context(), name)
	if err != nil {
		return err
	}
	return a.print(list, func(w io.Writer) {
		writeRow(w, "REVISION", "AT", "AUTHOR", "CHANGE", "REASON")
		for _, r := range list.Revisions {
			writeRow(w, r.Revision, r.At, r.Author, changeText(&r), r.Reason)
		}
	})
}

// changeText summarizes a change.
func changeText(r *api.PolicyRevision) string {
	switch {
	case r.RevertedTo > 0:
		return fmt.Sprintf("%s to %d: %s", r.Change, r.RevertedTo, policySummary(r.Document))
	case r.Document != nil:
		return fmt.Sprintf("%s: %s", r.Change, policySummary(r.Document))
	case r.Expired > 0:
		return fmt.Sprintf("%s: %d", r.Change, r.Expired)
	}
	return fmt.Sprintf("%s: %s", r.Change, r.Override)
}

func newPolicyRevert(a *app) *cobra.Command {
	var o editOptions
	cmd := &cobra.Command{
		Use:   "revert NAME REVISION",
		Short: "Restore an earlier revision of a policy",
		Long: `Restore a policy as it was at an earlier revision, which 'policy history' lists. This creates a new
revision and doesn't change overrides.`,
		SuggestFor:  []string{"restore", "rollback", "undo"},
		Example:     `  rlstore policy revert api 12`,
		Annotations: writes(api.RoleWrite),
		Args:        argsBetween(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			revision, err := strconv.ParseUint(args[1], 10, 63)
			if err != nil || revision == 0 {
				return usagef("invalid REVISION %q; use a number from 'policy history'", args[1])
			}
			return runPolicyRevert(cmd, a, &o, args[0], revision)
		},
	}
	o.register(cmd)
	return cmd
}

func runPolicyRevert(cmd *cobra.Command, a *app, o *editOptions, name string, revision uint64) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	p, err := c.Revert(cmd.Context(), name, revision, o.options()...)
	if err != nil {
		return err
	}
	return a.print(p, func(w io.Writer) { writePolicies(w, []api.Policy{p}) })
}
