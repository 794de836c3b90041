package policycmd

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/policydoc"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

func newRevert(a *cli.App) *cobra.Command {
	var revision uint64
	var o cli.EditOptions
	var confirmation cli.Confirmation
	cmd := &cobra.Command{
		Use:   "revert NAME REVISION",
		Short: "Restore an earlier revision of a policy",
		Long: `Restore a policy as it was at an earlier revision, which 'policy history' lists. This creates a new
revision and doesn't change overrides.

If this adds or removes the policy's pool, its buckets start full again, so the command asks first.
Like 'policy apply', it needs --force for a harmful edit, such as one that refills a monthly quota.`,
		SuggestFor:  []string{"restore", "rollback", "undo"},
		Example:     `  rlstore policy revert api 12`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(2, 2),
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			revision, err = strconv.ParseUint(args[1], 10, 63)
			if err != nil || revision == 0 {
				return cli.Usagef("invalid REVISION %q; use a number from 'policy history'", args[1])
			}
			return nil
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			current, err := c.Policy(ctx, args[0])
			if err != nil {
				return err
			}
			if err := confirmRevert(ctx, a, c, &confirmation, current, revision); err != nil {
				return err
			}
			p, err := c.Revert(ctx, args[0], revision, o.Options()...)
			if err != nil {
				return err
			}
			if p.Revision == current.Revision {
				fmt.Fprintf(a.Stderr, "nothing changed: the policy already matches revision %d. "+
					"To undo an override, use 'rlstore policy override'\n", revision)
			}
			return a.Print(p, func(w io.Writer) { writePolicies(w, []api.Policy{p}) })
		}),
	}
	o.Register(cmd)
	cli.RegisterForce(cmd, &o.Force)
	confirmation.Register(cmd)
	return cmd
}

// confirmRevert calls confirmEdits for the edit that a revert would make.
func confirmRevert(ctx context.Context, a *cli.App, c *client.Client, confirmation *cli.Confirmation,
	current api.Policy, revision uint64) error {
	history, err := c.Revisions(ctx, current.Name)
	if err != nil {
		return err
	}
	found := false
	for _, r := range history.Revisions {
		found = found || r.Revision == revision
		if found && r.Document != nil { // an override change has no document, so use the previous one
			if err := confirmLosses(a, confirmation, textsOf(warnings.DroppedByEdit(&current, r.Document))...); err != nil {
				return err
			}
			return confirmEdits(a, confirmation, []api.Policy{current}, []policydoc.Doc{{Policy: *r.Document}})
		}
	}
	return nil // the server rejects the revert, and says why
}
