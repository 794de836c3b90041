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
		p, err := readBeforeEdit(ctx, c, name)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("This deletes policy %s. %s Later takes that use it will fail.",
			name, recentUseText(ctx, c, &p))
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

// recentUseText says which keys used a policy in the last few minutes. Only the busiest keys are known, so it never
// claims that nobody uses the policy.
func recentUseText(ctx context.Context, c *client.Client, p *api.Policy) string {
	top, err := c.Top(ctx, api.TopTaken, api.MaxTop)
	if err != nil {
		return "It may be in use."
	}
	n, busiest := 0, ""
	for _, k := range top.Keys {
		if policy, _ := api.CutAnonymous(k.Policy); policy == p.Name {
			n++
			if n == 1 {
				busiest = k.Key
			}
		}
	}
	switch {
	case n == 0 && p.Mode != api.ModeStrict:
		return "It may be in use: rlstore doesn't track takes that are decided from memory."
	case n == 0:
		return "It seems unused: none of the busiest keys of the last two minutes belong to it."
	case n == 1:
		return fmt.Sprintf("It is in use: key %q took tokens in the last two minutes.", busiest)
	}
	return fmt.Sprintf("It is in use: at least %d keys, such as %q, took tokens in the last two minutes.", n, busiest)
}
