package policycmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/describe"
)

func newOverrideList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "list POLICY",
		Short:       "List a policy's overrides",
		Aliases:     []string{"ls"},
		Example:     `  rlstore policy override list api`,
		Annotations: cli.NeedsRole(api.RoleRead),
		Args:        cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			list, err := c.Overrides(ctx, name)
			if err != nil {
				return err
			}
			answer := map[string]any{"policy": name, "overrides": list}
			return a.Print(answer, func(w io.Writer) { writeOverrides(w, list) })
		}),
	}
}

func writeOverrides(w io.Writer, list []api.Override) {
	cli.WriteRow(w, "KEY", "LIMITS", "EXPIRES IN", "AUTHOR", "REASON")
	for _, o := range list {
		expires := "never"
		if o.ExpiresInMS > 0 {
			expires = describe.DurationMS(o.ExpiresInMS)
		}
		cli.WriteRow(w, o.Key, describe.Limits(o.Limits), expires, o.Author, o.Reason)
	}
}

func newOverrideRemove(a *cli.App) *cobra.Command {
	var o cli.EditOptions
	cmd := &cobra.Command{
		Use:         "rm POLICY KEY",
		Short:       "Remove an override",
		Aliases:     []string{"delete", "remove"},
		SuggestFor:  []string{"unset"},
		Example:     `  rlstore policy override rm api 'vip:*'`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(2, 2),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name, key := args[0], args[1]
			if err := c.DeleteOverride(ctx, name, key, o.Options()...); err != nil {
				return err
			}
			return a.Print(map[string]any{"policy": name, "removed": key}, func(w io.Writer) {
				fmt.Fprintf(w, "removed the override for %s in policy %s\n", key, name)
			})
		}),
	}
	o.Register(cmd)
	return cmd
}
