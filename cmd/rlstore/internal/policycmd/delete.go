package policycmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

type deleteOptions struct {
	cli.Confirmation
	edit cli.EditOptions // only Force has a flag
}

func newDelete(a *cli.App) *cobra.Command {
	var o deleteOptions
	var purge bool
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete a policy; later takes that use it will fail",
		Aliases: []string{"remove", "rm"},
		Example: `  rlstore policy delete api
  rlstore policy delete api --purge`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if purge {
				return runPurge(ctx, a, c, &o, args[0])
			}
			return runDelete(ctx, a, c, &o, args[0])
		}),
	}
	o.Register(cmd)
	cli.RegisterForce(cmd, &o.edit.Force)
	cmd.Flags().BoolVar(&purge, "purge", false, "also delete its buckets, usage and credits, even if it is already deleted")
	return cmd
}

func runDelete(ctx context.Context, a *cli.App, c *client.Client, o *deleteOptions, name string) error {
	if !o.Yes {
		if _, err := c.Policy(ctx, name); err != nil {
			return err
		}
		what := fmt.Sprintf("This deletes policy %s with its overrides and bans. %s Later takes that use it will fail.",
			name, recentUseText(ctx, c, name))
		if err := a.Confirm(&o.Confirmation, what); err != nil {
			return err
		}
	}
	if err := c.DeletePolicy(ctx, name, o.edit.Options()...); err != nil {
		return err
	}
	return a.Print(map[string]any{"deleted": name}, func(w io.Writer) {
		fmt.Fprintf(w, "deleted policy %s; later takes that use it will fail\n", name)
		fmt.Fprintf(w, "Its usage stays until it expires. "+
			"To delete that too, run 'rlstore policy delete %s --purge'.\n", name)
	})
}

func runPurge(ctx context.Context, a *cli.App, c *client.Client, o *deleteOptions, name string) error {
	what := "This deletes all buckets, usage and credits that the deleted policy " + name + " has left."
	done := "there is no policy " + name + "; any buckets, usage and credits that it had left are deleted"
	options := o.edit.Options()
	switch _, err := c.Policy(ctx, name); {
	case errors.Is(err, client.ErrUnknownPolicy):
		options = append(options, client.IfDeleted()) // somebody may create it while the user reads the question
	case err != nil:
		return err
	default:
		what = fmt.Sprintf("This deletes policy %s with all its overrides, bans, buckets, usage and credits. %s "+
			"Later takes that use it will fail.", name, recentUseText(ctx, c, name))
		done = "deleted policy " + name + " with its buckets, usage and credits; later takes that use it will fail"
	}
	if err := a.Confirm(&o.Confirmation, what+" Only a backup can bring them back."); err != nil {
		return err
	}
	if err := c.PurgePolicy(ctx, name, options...); err != nil {
		return err
	}
	return a.Print(map[string]any{"deleted": name, "purged": true}, func(w io.Writer) { fmt.Fprintln(w, done) })
}

// recentUseText names a key that has recently used a policy. It never claims that nobody uses the policy: nodes count
// only the busiest keys, they don't count every kind of take, and some of them may not respond.
func recentUseText(ctx context.Context, c *client.Client, name string) string {
	for _, by := range []string{api.TopTaken, api.TopDenied} {
		top, err := c.PolicyTop(ctx, name, by, 1)
		if err != nil {
			break
		}
		if len(top.Keys) > 0 {
			return fmt.Sprintf("It is in use: there were takes in the last two minutes, including for key %q.",
				top.Keys[0].Key)
		}
	}
	return "It may be in use."
}
