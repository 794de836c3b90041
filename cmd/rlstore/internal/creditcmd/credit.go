// Package creditcmd implements the commands that add, void and list prepaid credits.
package creditcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/usagecsv"
)

// New returns the credit commands.
func New(a *cli.App) *cobra.Command {
	withKeyFlags := func(cmd *cobra.Command) *cobra.Command { return cli.AcceptTag(a.AcceptAddress(cmd), "") }
	return cli.NewGroup("credit", "Add, void and list prepaid credits",
		withKeyFlags(newAdd(a)), withKeyFlags(newVoid(a)), withKeyFlags(newList(a)))
}

func newAdd(a *cli.App) *cobra.Command {
	var grant api.CreditRequest
	var expires string
	cmd := &cobra.Command{
		Use:   "add POLICY KEY AMOUNT --id ID",
		Short: "Give a key prepaid tokens",
		Long: `Give a key prepaid tokens. They are spent once the key has used up the allowance of its limit with
credits: true. AMOUNT is in that limit's unit, so with microdollars, 25000000 is 25 dollars.
Each grant ID is applied only once per key, so the command is safe to repeat.`,
		Example: `  rlstore credit add api acme 5000 --id pay_1042 --expires 365d --reason "top-up"
  rlstore credit add api --tag acme 5000 --id pay_1043`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(3, 3),
		PreRunE: func(cmd *cobra.Command, args []string) (err error) {
			grant.Policy, grant.Key = args[0], args[1]
			if grant.Amount, err = human.PaddedInt(args[2]); err != nil || grant.Amount < 1 || grant.Amount > api.MaxCost {
				return cli.Usagef("invalid amount %.40q; %s", args[2],
					human.Advice(err, fmt.Sprintf("use a whole number from 1 to %d", api.MaxCost)))
			}
			if cmd.Flags().Changed("expires") {
				grant.ExpiresAt = new(time.Time)
				*grant.ExpiresAt, err = cli.ParseWhen("expires", expires, 1, time.UTC)
			}
			return cmp.Or(err, checkID(grant.ID))
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			a.WarnIfSecret(ctx, c, grant.Policy, grant.Key)
			a.MentionNetwork(grant.Key)
			res, err := c.AddCredits(ctx, grant)
			if err != nil {
				return err
			}
			units := cli.UnitsOf(ctx, c, grant.Policy)
			done := "added " + units.Credits(res.Amount)
			if res.Spent > 0 { // nothing else can spend a new grant
				done += fmt.Sprintf(", of which %s paid a debt", units.Credits(res.Spent))
			}
			var debt int64
			if res.Balance == 0 {
				list, _ := c.Credits(ctx, grant.Policy, grant.Key) // the grant is added, so this must not fail the command
				debt = list.Debt
			}
			return printChange(a, res, units, debt, done, "was added before")
		}),
	}
	flags := cmd.Flags()
	flags.StringVar(&grant.ID, "id", "", "`id` of the grant, such as a payment ID (required)")
	flags.StringVar(&expires, "expires", "",
		"`when` unused credits expire: a duration such as 365d, a date or time in UTC, or a Unix time (default never)")
	flags.StringVar(&grant.Reason, "reason", "", "a `note` that is listed with the grant")
	return cmd
}

// hasGrantsOrRecord is like [cli.InPolicy], but also counts grants that have ended. So a retry finds its key.
func hasGrantsOrRecord(ctx context.Context, c *client.Client, policy string) func(key string) bool {
	return func(key string) bool {
		list, err := c.Credits(ctx, policy, key)
		return err != nil || len(list.Grants) > 0 || cli.InPolicy(ctx, c, policy)(key)
	}
}

func checkID(id string) error {
	if id == "" {
		return cli.Usagef("--id is required; it names the grant, and is usually the id of the payment")
	}
	return nil
}

func printChange(a *cli.App, res api.CreditResponse, units cli.Units, debt int64, done, ifDuplicate string) error {
	return a.Print(res, func(w io.Writer) {
		if res.Duplicate {
			done = fmt.Sprintf("duplicate: grant %q %s", res.ID, ifDuplicate)
		}
		fmt.Fprintf(w, "%s; the balance of %q is %s", done, res.Key, units.Credits(res.Balance))
		if debt > 0 {
			fmt.Fprintf(w, ", and it still owes %s", units.Credits(debt))
		}
		fmt.Fprintln(w)
	})
}

func newVoid(a *cli.App) *cobra.Command {
	var id string
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:         "void POLICY KEY --id ID",
		Short:       "Void a grant's remaining balance",
		Long:        "Void a grant's remaining balance. Spent tokens are unaffected. The command is safe to repeat.",
		Example:     "  rlstore credit void api acme --id pay_1042",
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE:     func(*cobra.Command, []string) error { return checkID(id) },
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			a.WarnIfSecret(ctx, c, args[0], args[1])
			key := a.ChooseKey(args[1], hasGrantsOrRecord(ctx, c, args[0]))
			units := cli.UnitsOf(ctx, c, args[0])
			list, _ := c.Credits(ctx, args[0], key) // the void itself will say what is wrong
			for _, g := range list.Grants {
				if g.ID != id || g.Remaining == 0 {
					continue
				}
				what := fmt.Sprintf("This removes the %s that %q has left of grant %q.",
					units.Credits(g.Remaining), key, id)
				if err := a.ConfirmOrWarn(&o, what); err != nil {
					return err
				}
			}
			res, err := c.VoidCredits(ctx, args[0], key, id)
			if err != nil {
				return err
			}
			done := fmt.Sprintf("voided %s, and %s stay spent", units.Credits(res.Voided), units.Credits(res.Spent))
			if res.Voided == 0 {
				done = fmt.Sprintf("nothing to void: grant %q was spent or has expired", id)
			}
			return printChange(a, res, units, 0, done, "was voided before")
		}),
	}
	o.Register(cmd)
	cmd.Flags().StringVar(&id, "id", "", "`id` of the grant (required)")
	return cmd
}

func newList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list POLICY [KEY]",
		Short: "List grants and their remaining balances",
		Long:  "List the grants for one key or for all keys. A grant remains listed for 90 days after it ends.",
		Example: `  rlstore credit list api acme
  rlstore credit list api -o csv > credits.csv`,
		Annotations: cli.NeedsRole(api.RoleRead, cli.PrintsCSV),
		Args:        cli.ArgsBetween(1, 2),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) (err error) {
			var list api.CreditList
			if len(args) == 2 {
				a.WarnIfSecret(ctx, c, args[0], args[1])
				list, err = c.Credits(ctx, args[0], a.ChooseKey(args[1], hasGrantsOrRecord(ctx, c, args[0])))
			} else {
				list, err = c.AllCredits(ctx, args[0])
			}
			switch {
			case err != nil:
				return err
			case a.WantsCSV():
				return usagecsv.WriteGrants(a.Stdout, list.Grants)
			}
			return a.Print(list, func(w io.Writer) { writeList(w, list, cli.UnitsOf(ctx, c, args[0]).Credits) })
		}),
	}
}

func writeList(w io.Writer, list api.CreditList, amount func(tokens int64) string) {
	if len(list.Grants) == 0 {
		fmt.Fprintln(w, "There are no grants.")
	} else {
		cli.WriteRow(w, "KEY", "ID", "AMOUNT", "REMAINING", "SPENT", "EXPIRED", "VOIDED", "EXPIRES", "REASON")
		for _, g := range list.Grants {
			expires := "never"
			if g.ExpiresAt != nil {
				expires = g.ExpiresAt.Format(time.RFC3339)
			}
			cli.WriteRow(w, g.Key, g.ID, amount(g.Amount), amount(g.Remaining), amount(g.Spent), amount(g.Expired), amount(g.Voided),
				expires, cmp.Or(g.Reason, "-"))
		}
		fmt.Fprintf(w, "\nThe balance is %s.\n", amount(list.Balance))
	}
	if list.Debt > 0 {
		fmt.Fprintf(w, "The debt is %s. A key's next tokens pay its debt first.\n", amount(list.Debt))
	}
}
