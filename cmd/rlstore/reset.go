package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newReset(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:         "reset POLICY KEY",
		Short:       "Give a key all its tokens back",
		Example:     `  rlstore reset demo user:42`,
		Annotations: needs(api.RoleWrite),
		Args:        argsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := c.Reset(ctx, o.policy, o.key, o.options()...); err != nil {
				return err
			}
			result := "it has all its tokens again"
			if s, err := c.Peek(ctx, o.policy, o.key, o.options()...); err == nil && s.Source == api.SourceOverflow {
				result = "but it shares an overflow bucket, which can't be reset. " +
					"To give the key its own bucket, raise max_keys or bucket-memory"
			}
			return a.print(api.ResetResponse{Reset: true}, func(w io.Writer) {
				fmt.Fprintf(w, "reset %s in policy %s; %s\n", o.key, o.policy, result)
			})
		}),
	}
	o.registerAnonymous(cmd)
	return cmd
}
