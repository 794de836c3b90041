package policycmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

func newDelete(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:         "delete NAME",
		Short:       "Delete a policy; later takes that use it will fail",
		Aliases:     []string{"remove", "rm"},
		Example:     `  rlstore policy delete api`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runDelete(ctx, a, c, &o, args[0])
		}),
	}
	o.Register(cmd)
	return cmd
}

func runDelete(ctx context.Context, a *cli.App, c *client.Client, o *cli.Confirmation, name string) error {
	if !o.Yes {
		if _, err := c.Policy(ctx, name); err != nil {
			return err
		}
		what := fmt.Sprintf("This deletes policy %s. %s Later takes that use it will fail.",
			name, recentUseText(ctx, c, name))
		if err := a.Confirm(o, what); err != nil {
			return err
		}
	}
	if err := c.DeletePolicy(ctx, name); err != nil {
		return err
	}
	return a.Print(map[string]any{"deleted": name}, func(w io.Writer) {
		fmt.Fprintf(w, "deleted policy %s; later takes that use it will fail\n", name)
	})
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
