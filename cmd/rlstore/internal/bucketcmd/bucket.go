package bucketcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// NewPeek returns the peek command.
func NewPeek(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:         "peek POLICY KEY",
		Short:       "Show a key's tokens without taking any",
		Example:     `  rlstore peek demo user:42`,
		Annotations: cli.NeedsRole(api.RoleTakeOrRead),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			s, err := c.Peek(ctx, o.policy, o.key, o.options()...)
			if err != nil {
				return err
			}
			o.mentionAnonymousBucket(ctx, a, c)
			answer := api.PeekResponse{State: apiState(s)}
			answer.Used = &s.Used
			for i := range s.Limits {
				answer.Limits[i].Used = &s.Limits[i].Used
			}
			return a.Print(answer, func(w io.Writer) { writeState(w, o.key, answer.State, o.verbose) })
		}),
	}
	o.registerVerbose(cmd)
	o.registerAnonymous(cmd)
	return cmd
}

// NewRefund returns the refund command.
func NewRefund(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:   "refund POLICY KEY [COST]",
		Short: "Give tokens back",
		Example: `  rlstore refund demo user:42
  rlstore refund demo user:42 5 --request-id order-1234`,
		Annotations: cli.NeedsRole(api.RoleTake),
		Args:        cli.ArgsBetween(2, 3),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			r, err := c.RefundN(ctx, o.policy, o.key, o.cost, o.options()...)
			if err != nil {
				return err
			}
			answer := api.RefundResponse{State: apiState(r.State), Refunded: r.Refunded, Duplicate: r.Duplicate}
			return a.Print(answer, func(w io.Writer) {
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

// NewReset returns the reset command.
func NewReset(a *cli.App) *cobra.Command {
	var o bucketOptions
	cmd := &cobra.Command{
		Use:         "reset POLICY KEY",
		Short:       "Give a key all its tokens back",
		Example:     `  rlstore reset demo user:42`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE:     o.parseArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := c.Reset(ctx, o.policy, o.key, o.options()...); err != nil {
				return err
			}
			result := "it has all its tokens again"
			switch x, err := c.Explain(ctx, o.policy, o.key, 1, o.options()...); {
			case err != nil: // the reset is done all the same
			case x.Source == api.SourceOverride && !x.Passes:
				result = "but " + reasonText(&x) + ". To change that, use 'rlstore policy override rm'"
			case x.Source == api.SourceOverflow:
				result = "but it shares an overflow bucket, which can't be reset. " +
					"To give the key its own bucket, raise max_keys or bucket-memory"
			}
			o.mentionAnonymousBucket(ctx, a, c)
			return a.Print(api.ResetResponse{Reset: true}, func(w io.Writer) {
				fmt.Fprintf(w, "reset %s in policy %s; %s\n", o.key, o.policy, result)
			})
		}),
	}
	o.registerAnonymous(cmd)
	return cmd
}

// mentionAnonymousBucket prints a note if the key's anonymous bucket is in use, or if the key is an address.
// That bucket may be the reason why requests are denied.
func (o *bucketOptions) mentionAnonymousBucket(ctx context.Context, a *cli.App, c *client.Client) {
	if o.anonymous {
		return
	}
	s, err := c.Explain(ctx, o.policy, o.key, 1, client.Anonymous())
	if err != nil || s.Policy != api.Anonymous(o.policy) {
		return
	}
	switch address := clientip.Key(clientip.Parse(o.key)); {
	case s.Remaining < s.Limit && s.Source != api.SourceOverride:
		fmt.Fprintf(a.Stderr,
			"note: this key also has an anonymous bucket, with %d of %d left; add --anonymous to select it\n",
			s.Remaining, s.Limit)
	case address != "":
		fmt.Fprintf(a.Stderr, "note: this policy has separate limits for anonymous callers; "+
			"to select this address's bucket there, use --anonymous with the key %s\n", address)
	}
}
