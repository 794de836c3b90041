package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
)

func newOverrideList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "list POLICY",
		Short:       "List a policy's overrides",
		Aliases:     []string{"ls"},
		Example:     `  rlstore policy override list api`,
		Annotations: needs(api.RoleRead),
		Args:        argsBetween(1, 1),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			list, err := c.Overrides(ctx, name)
			if err != nil {
				return err
			}
			return a.print(map[string]any{"policy": name, "overrides": list}, func(w io.Writer) { writeOverrides(w, list) })
		}),
	}
}

func writeOverrides(w io.Writer, list []api.Override) {
	writeRow(w, "KEY", "LIMITS", "EXPIRES IN", "AUTHOR", "REASON")
	for _, o := range list {
		expires := "never"
		if o.ExpiresInMS > 0 {
			expires = describe.Millis(o.ExpiresInMS)
		}
		writeRow(w, o.Key, limitsText(o.Limits), expires, o.Author, o.Reason)
	}
}

func newOverrideRemove(a *app) *cobra.Command {
	var o editOptions
	cmd := &cobra.Command{
		Use:         "rm POLICY KEY",
		Short:       "Remove an override",
		Aliases:     []string{"delete", "remove"},
		SuggestFor:  []string{"unset"},
		Example:     `  rlstore policy override rm api 'vip:*'`,
		Annotations: needs(api.RoleWrite),
		Args:        argsBetween(2, 2),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			name, key := args[0], args[1]
			if err := c.DeleteOverride(ctx, name, key, o.options()...); err != nil {
				return err
			}
			return a.print(map[string]any{"policy": name, "removed": key}, func(w io.Writer) {
				fmt.Fprintf(w, "removed the override for %s in policy %s\n", key, name)
			})
		}),
	}
	o.register(cmd)
	return cmd
}
