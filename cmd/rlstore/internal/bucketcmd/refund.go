package bucketcmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

// NewRefund returns the refund command.
func NewRefund(a *cli.App) *cobra.Command {
	var o bucketOptions
	var receipt string
	cmd := &cobra.Command{
		Use:   "refund POLICY KEY [COST]",
		Short: "Refund tokens",
		Long: `Refund COST tokens (default 1) to the current window.

If the policy has keep or credits, each take prints a receipt. With --receipt, the refund applies only to
that take, in the window in which it was made, and COST defaults to the take's full cost. Pass the same
--also flags as for the take.

A refund lowers the key's billed usage even if its limits are full. With the read role, the command
shows that usage before and after.`,
		Example: `  rlstore refund demo user:42
  rlstore refund demo user:42 5 --request-id order-1234
  rlstore refund api acme --receipt "$receipt"`,
		Annotations: cli.NeedsRole(api.RoleTake),
		Args:        cli.ArgsBetween(2, 3),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("receipt") && receipt == "" { // in a script, that usually means an unset variable
				return cli.Usagef("--receipt is empty; use the one that the take printed, or leave the flag out")
			}
			if _, err := wire.ParseReceipts(receipt); err != nil {
				return cli.InvalidUsage(err)
			}
			return o.parseArgs(cmd, args)
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
			a.WarnIfSecret(ctx, c, o.policy, o.key)
			if receipt == "" && o.requestID == "" { // these belong to exactly one key
				o.chooseKey(ctx, a, c)
			}
			before := o.usage(ctx, c)
			var r client.RefundResult
			if receipt != "" && len(args) < 3 {
				r, err = c.RefundReceipt(ctx, o.policy, o.key, receipt, o.options()...)
			} else {
				r, err = c.RefundN(ctx, o.policy, o.key, o.cost, append(o.options(), client.Receipt(receipt))...)
			}
			if err != nil {
				return err
			}
			o.checkAnonymous(ctx, a, c)
			changes, known := describe.BillChanges(before, o.usage(ctx, c))
			verdict := "refunded " + describe.Amounts(r.Unit, r.Refunded)
			switch {
			case r.Duplicate:
				if r.Refunded == 0 {
					verdict = "refund applied"
				}
				verdict += " (repeated request id)"
				changes = nil // those of other requests
			case r.Refunded > 0:
			case changes != nil:
				verdict = "refund applied"
			case known && len(r.Limits) < 2 && len(o.also) == 0:
				fmt.Fprintf(a.Stderr, "warning: no tokens were refunded to %q; "+
					"its limits are full, or the take was refunded before or belongs to an earlier window\n", o.key)
			case known && len(o.also) == 0:
				verdict = "refund applied"
				fmt.Fprintf(a.Stderr, "warning: the tightest limit of %q got no tokens back, and its billed usage "+
					"didn't change; only its other limits may have\n", o.key)
			default:
				verdict = "refund applied"
				fmt.Fprintf(a.Stderr, "warning: the tightest limit of %q got no tokens back, but its other limits "+
					"or its bill may have changed; check 'rlstore usage list' before you repeat the refund\n", o.key)
			}
			if a.WantsJSON() {
				o.writeBillChanges(ctx, a.Stderr, c, changes)
			}
			o.mentionAnonymousBucket(ctx, a, c)
			answer := api.RefundResponse{State: apiState(r.State), Refunded: r.Refunded, Duplicate: r.Duplicate}
			o.completeLongWaits(ctx, c, &answer.State)
			return a.Print(answer, func(w io.Writer) {
				writeState(w, verdict, answer.State, o.verbose)
				o.writeBillChanges(ctx, w, c, changes)
			})
		}),
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	o.registerRequestID(cmd)
	o.registerAlso(cmd)
	cmd.Flags().StringVar(&receipt, "receipt", "", "undo only the take with this `receipt`")
	return a.AcceptAddress(cmd)
}

// usage returns the rows that a refund can lower, or nil. A refund needs only the take role, which can't list them.
func (o *bucketOptions) usage(ctx context.Context, c *client.Client) *api.UsageList {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	list, err := c.KeyUsage(ctx, describe.RefundQuery(o.policy, o.key, o.anonymous))
	if err != nil {
		return nil
	}
	return &list
}

// writeBillChanges says how the key's billed usage has changed.
func (o *bucketOptions) writeBillChanges(ctx context.Context, w io.Writer, c *client.Client,
	changes []describe.BillChange) {
	for _, change := range changes {
		units := cli.UnitsOf(ctx, c, describe.RefundQuery(o.policy, o.key, o.anonymous).Policy)
		fmt.Fprintf(w, "The billed usage of %q in limit %s went from %s to %s.\n", o.key, change.Limit,
			units.Tokens(change.Limit, change.From), units.Tokens(change.Limit, change.To))
	}
}
