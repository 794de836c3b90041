package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newPeek(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:         "peek POLICY KEY",
		Short:       "Show a key's tokens without taking any",
		Example:     `  rlstore peek demo user:42`,
		Annotations: needs(api.RoleTakeOrRead),
		Args:        argsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.Peek(ctx, o.policy, o.key, o.options()...)
			if err != nil {
				return err
			}
			answer := api.PeekResponse{State: apiState(s)}
			return a.print(answer, func(w io.Writer) { writeState(w, o.key, answer.State, o.verbose) })
		}),
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	return cmd
}
