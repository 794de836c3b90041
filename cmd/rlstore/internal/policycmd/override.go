package policycmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policy"
)

func newOverrideList(a *cli.App) *cobra.Command {
	var plan string
	cmd := &cobra.Command{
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
			list = slices.DeleteFunc(list, func(o api.Override) bool {
				return plan != "" && o.Plan != plan && (o.Then == nil || o.Then.Plan != plan)
			})
			answer := map[string]any{"policy": name, "overrides": list}
			return a.Print(answer, func(w io.Writer) { writeOverrides(w, list) })
		}),
	}
	cmd.Flags().StringVar(&plan, "plan", "", "list only the keys of this `plan`")
	return cmd
}

func writeOverrides(w io.Writer, list []api.Override) {
	cli.WriteRow(w, "KEY", "LIMITS", "EXPIRES IN", "AUTHOR", "REASON")
	for _, o := range list {
		expires := "never"
		if o.ExpiresInMS > 0 {
			expires = describe.DurationMS(o.ExpiresInMS)
		}
		cli.WriteRow(w, o.ID(), describe.Override(&o), expires, o.Author, o.Reason)
	}
}

func newOverrideRemove(a *cli.App) *cobra.Command {
	var o cli.EditOptions
	var network string
	cmd := &cobra.Command{
		Use:         "rm POLICY [KEY]",
		Short:       "Remove an override",
		Aliases:     []string{"delete", "remove"},
		SuggestFor:  []string{"unset"},
		Example:     `  rlstore policy override rm api 'vip:*'`,
		Annotations: cli.NeedsRole(api.RoleWrite),
		Args:        cli.ArgsBetween(1, 2),
		PreRunE: func(_ *cobra.Command, args []string) error {
			if network != "" {
				_, err := policy.ParseNetwork(network)
				return cmp.Or(checkKeyOrNetwork(args, network), cli.InvalidUsage(err))
			}
			return checkKeyOrNetwork(args, network)
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name, id, remove := args[0], api.OverrideID{Network: network}, c.DeleteNetworkOverride
			if network == "" {
				id.Key, remove = args[1], c.DeleteOverride
			}
			target := cmp.Or(id.Network, id.Key)
			if err := remove(ctx, name, target, o.Options()...); err != nil {
				return err
			}
			return a.Print(map[string]any{"policy": name, "removed": target}, func(w io.Writer) {
				fmt.Fprintf(w, "removed the override for %s in policy %s\n", id, name)
				if x, err := c.Explain(ctx, name, target, 1); err == nil && x.Plan != "" && x.Override.ID() == id {
					fmt.Fprintf(w, "It is back on plan %s. To remove that too, run this command again.\n", x.Plan)
				}
			})
		}),
	}
	o.Register(cmd)
	cmd.Flags().StringVar(&network, "network", "", "the override's `network`, instead of KEY")
	return cmd
}

// checkKeyOrNetwork checks that a command has either KEY after POLICY, or --network.
func checkKeyOrNetwork(args []string, network string) error {
	switch {
	case len(args) < 2 && network == "":
		return cli.Usagef("missing KEY or --network")
	case len(args) > 1 && network != "":
		return cli.Usagef("an override has a KEY or a --network, not both; remove one")
	}
	return nil
}
