package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newAuthEnable(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:   "enable",
		Short: "Reject requests without an access token that permits them",
		Long: `From now on, reject requests without a token that permits them. This needs an admin token.
To see who would be rejected, run 'rlstore auth status' first.

Until you run this command, anyone can create tokens, so the command lists all admin tokens. Revoke any that
you don't recognize, and check the others with 'rlstore token list'.`,
		Example:     `  rlstore auth enable`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		PreRunE: func(*cobra.Command, []string) error {
			if a.token == "" && a.tokenFile == "" {
				return usagef("without an admin token, you would lock yourself out. " +
					"Create one with 'rlstore token create NAME --role admin' and pass it in RLSTORE_TOKEN or with --token-file")
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			known, err := a.showAdmins(ctx, c, nil)
			if err != nil {
				return err
			}
			what := "The cluster will reject requests without a token that permits them. To see who is affected, run 'rlstore auth status'."
			if err := a.confirm(&o, what); err != nil {
				return err
			}
			if err := a.setAuth(ctx, c, true); err != nil {
				return err
			}
			_, err = a.showAdmins(ctx, c, known) // somebody may have created one in the meantime
			return err
		}),
	}
	o.register(cmd)
	return cmd
}

// showAdmins prints the admin tokens that are not in known, and returns all admin tokens.
func (a *app) showAdmins(ctx context.Context, c *client.Client, known []api.Token) ([]api.Token, error) {
	tokens, err := c.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	tokens = slices.DeleteFunc(tokens, func(t api.Token) bool { return t.Role != api.RoleAdmin })
	unknown := slices.DeleteFunc(slices.Clone(tokens), func(t api.Token) bool {
		return slices.ContainsFunc(known, func(k api.Token) bool { return k.Name == t.Name && k.CreatedAt == t.CreatedAt })
	})
	if len(unknown) == 0 {
		return tokens, nil
	}
	fmt.Fprintln(a.stderr, "These tokens have the admin role. Revoke any that you don't recognize:")
	table := tabwriter.NewWriter(a.stderr, 0, 0, 2, ' ', 0)
	writeTokens(table, unknown)
	return tokens, table.Flush()
}

func newAuthDisable(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:         "disable",
		Short:       "Accept all requests, with or without an access token",
		Example:     `  rlstore auth disable`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := a.confirm(&o, "Anyone who can reach a node will be able to read and change everything."); err != nil {
				return err
			}
			return a.setAuth(ctx, c, false)
		}),
	}
	o.register(cmd)
	return cmd
}

func (a *app) setAuth(ctx context.Context, c *client.Client, enabled bool) error {
	auth, err := c.SetAuth(ctx, enabled)
	if err != nil {
		return err
	}
	return a.print(auth, func(w io.Writer) { fmt.Fprintln(w, authText(&auth)) })
}

func authText(auth *api.Auth) string {
	if auth.Enabled {
		return "enabled: requests need a token"
	}
	return "disabled: requests don't need a token"
}
