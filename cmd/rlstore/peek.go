package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newPeek(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:         "peek POLICY KEY",
		Short:       "Show a key's tokens without taking any",
		Example:     `  rlstore peek demo user:42`,
		Annotations: reads(""),
		Args:        argsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runPeek(cmd, a, &o) },
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	return cmd
}

func runPeek(cmd *cobra.Command, a *app, o *takeOptions) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	s, err := c.Peek(cmd.Context(), o.policy, o.key, o.options()...)
	if err != nil {
		return err
	}
	answer := api.PeekResponse{State: apiState(s)}
	return a.print(answer, func(w io.Writer) { writeState(w, o.key, answer.State, o.verbose) })
}
