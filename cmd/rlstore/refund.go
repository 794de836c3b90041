package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newRefund(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:   "refund POLICY KEY [COST]",
		Short: "Give tokens back",
		Example: `  rlstore refund demo user:42
  rlstore refund demo user:42 5 --request-id order-1234`,
		Annotations: writes(api.RoleTake),
		Args:        argsBetween(2, 3),
		PreRunE:     o.parseArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return runRefund(cmd, a, &o) },
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	o.registerRequestID(cmd)
	return cmd
}

func runRefund(cmd *cobra.Command, a *app, o *takeOptions) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	r, err := c.RefundN(cmd.Context(), o.policy, o.key, o.cost, o.options()...)
	if err != nil {
		return err
	}
	answer := api.RefundResponse{State: apiState(r.State), Refunded: r.Refunded, Duplicate: r.Duplicate}
	return a.print(answer, func(w io.Writer) {
		verdict := fmt.Sprintf("refunded %d", r.Refunded)
		if r.Duplicate {
			verdict += " (repeated request id)"
		}
		writeState(w, verdict, answer.State, o.verbose)
	})
}
