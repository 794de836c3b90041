package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newRefund(a *app) *cobra.Command {
	var o takeOptions
	cmd := &cobra.Command{
		Use:   "refund POLICY KEY [COST]",
		Short: "Give tokens back",
		Example: `  rlstore refund demo user:42
  rlstore refund demo user:42 5 --request-id order-1234`,
		Annotations: needs(api.RoleTake),
		Args:        argsBetween(2, 3),
		PreRunE:     o.parseArgs,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			r, err := c.RefundN(ctx, o.policy, o.key, o.cost, o.options()...)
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
		}),
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	o.registerRequestID(cmd)
	return cmd
}
