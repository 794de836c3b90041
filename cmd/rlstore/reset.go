package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newReset(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:         "reset POLICY KEY",
		Short:       "Give a key all its tokens back",
		Example:     `  rlstore reset demo user:42`,
		Annotations: writes(api.RoleWrite),
		Args:        argsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runReset(cmd, a, &o) },
	}
	o.registerAnonymous(cmd)
	return cmd
}

func runReset(cmd *cobra.Command, a *app, o *takeOptions) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	if err := c.Reset(cmd.Context(), o.policy, o.key, o.options()...); err != nil {
		return err
	}
	result := "it has all its tokens again"
	if s, err := c.Peek(cmd.Context(), o.policy, o.key, o.options()...); err == nil && s.Source == api.SourceOverflow {
		result = "but it shares an overflow bucket, which can't be reset. To give it its own, raise max_keys or bucket-memory"
	}
	return a.print(api.ResetResponse{Reset: true}, func(w io.Writer) {
		fmt.Fprintf(w, "reset %s in policy %s; %s\n", o.key, o.policy, result)
	})
}
