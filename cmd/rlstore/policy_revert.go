package main

import (
	"context"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newPolicyRevert(a *app) *cobra.Command {
	var revision uint64
	var o editOptions
	cmd := &cobra.Command{
		Use:   "revert NAME REVISION",
		Short: "Restore an earlier revision of a policy",
		Long: `Restore a policy as it was at an earlier revision, which 'policy history' lists. This creates a new
revision and doesn't change overrides.`,
		SuggestFor:  []string{"restore", "rollback", "undo"},
		Example:     `  rlstore policy revert api 12`,
		Annotations: needs(api.RoleWrite),
		Args:        argsBetween(2, 2),
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			revision, err = strconv.ParseUint(args[1], 10, 63)
			if err != nil || revision == 0 {
				return usagef("invalid REVISION %q; use a number from 'policy history'", args[1])
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			p, err := c.Revert(ctx, args[0], revision, o.options()...)
			if err != nil {
				return err
			}
			return a.print(p, func(w io.Writer) { writePolicies(w, []api.Policy{p}) })
		}),
	}
	o.register(cmd)
	return cmd
}
