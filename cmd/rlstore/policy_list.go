package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newPolicyList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List all policies",
		Aliases: []string{"ls"},
		Example: `  rlstore policy list
  rlstore policy list -o json`,
		Annotations: needs(api.RoleRead),
		Args:        argsBetween(0, 0),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := c.Policies(ctx)
			if err != nil {
				return err
			}
			return a.print(list, func(w io.Writer) {
				writePolicies(w, list.Policies)
				if len(list.Policies) == 0 {
					fmt.Fprintln(a.stderr, "There are no policies yet. To create one, see 'rlstore policy apply --help'.")
				}
				a.warnAboutEnforcement(ctx, c)
			})
		}),
	}
}

func writePolicies(w io.Writer, policies []api.Policy) {
	writeRow(w, "NAME", "REVISION", "MODE", "ENFORCEMENT", "LIMITS")
	for _, p := range policies {
		writeRow(w, p.Name, p.Revision, p.Mode, p.Enforcement, policyText(&p))
	}
}
