package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newPolicyList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List all policies",
		Aliases: []string{"ls"},
		Example: `  rlstore policy list
  rlstore policy list -o json`,
		Annotations: reads(""),
		Args:        argsBetween(0, 0),
		RunE:        func(cmd *cobra.Command, _ []string) error { return runPolicyList(cmd, a) },
	}
}

func runPolicyList(cmd *cobra.Command, a *app) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	list, err := c.Policies(cmd.Context())
	if err != nil {
		return err
	}
	return a.print(list, func(w io.Writer) {
		writePolicies(w, list.Policies)
		a.warnAboutEnforcement(cmd, c)
	})
}

func writePolicies(w io.Writer, policies []api.Policy) {
	writeRow(w, "NAME", "REVISION", "MODE", "ENFORCEMENT", "LIMITS")
	for _, p := range policies {
		writeRow(w, p.Name, p.Revision, p.Mode, p.Enforcement, policyText(&p))
	}
}
