// Package accesscmd implements the access control commands: token, auth and cert.
package accesscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// NewToken returns the token commands.
func NewToken(a *cli.App) *cobra.Command {
	return cli.NewGroup("token", "Manage access tokens", newTokenCreate(a), newTokenList(a), newTokenRevoke(a))
}

func newTokenCreate(a *cli.App) *cobra.Command {
	var t api.NewToken
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create an access token and print it once",
		Long: `Create an access token. Only the token goes to stdout, so you can write it to a file. It can't be shown
again. The roles are:

  take     take, refund, reserve, use permits, peek and explain
  metrics  read metrics
  read     read everything except snapshots and tokens
  write    take, read, edit policies and overrides, reset and unblock keys
  admin    everything

With --namespace, the token can only use and see policies whose names begin with NS/.`,
		Example: `  rlstore token create checkout --role take --namespace shop > checkout.token
  rlstore token create me --role admin > me.token`,
		SuggestFor:  []string{"add", "new"},
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if t.Role == "" {
				return cli.Usagef("missing --role; use %s", describe.Or(api.Roles))
			}
			if t.TTL < 0 || cmd.Flags().Changed("ttl") && t.TTL == 0 {
				return cli.Usagef("invalid --ttl %s; it must be above 0", time.Duration(t.TTL))
			}
			if cmd.Flags().Changed("namespace") && len(t.Namespaces) == 0 {
				return cli.Usagef("--namespace is empty; set it, or remove it to allow all namespaces")
			}
			t.Name = args[0]
			return cli.InvalidUsage(t.Check())
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			created, err := c.CreateToken(ctx, t)
			if err != nil {
				return err
			}
			fmt.Fprintf(a.Stderr, "created token %s; save it now, because it can't be shown again\n", t.Name)
			return a.Print(created, func(w io.Writer) { fmt.Fprintln(w, created.Secret) })
		}),
	}
	cmd.Flags().StringVar((*string)(&t.Role), "role", "", "`role`: "+describe.Or(api.Roles))
	cmd.Flags().StringSliceVar(&t.Namespaces, "namespace", nil,
		"`namespace` that the token can use; can be repeated (default: all)")
	cmd.Flags().Var((*cli.LongDuration)(&t.TTL), "ttl", "`duration` until the token expires (default: never)")
	return cmd
}

func newTokenList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "list",
		Short:       "List all access tokens, without their secrets",
		Aliases:     []string{"ls"},
		Example:     `  rlstore token list`,
		Annotations: cli.NeedsRole(api.RoleAdmin, cli.ReadOnly),
		Args:        cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			tokens, err := c.Tokens(ctx)
			if err != nil {
				return err
			}
			return a.Print(api.TokenList{Tokens: tokens}, func(w io.Writer) { writeTokens(w, tokens) })
		}),
	}
}

func writeTokens(w io.Writer, tokens []api.Token) {
	cli.WriteRow(w, "NAME", "ROLE", "NAMESPACES", "CREATED", "EXPIRES IN")
	for _, t := range tokens {
		namespaces, expires := "all", "never"
		if len(t.Namespaces) > 0 {
			namespaces = strings.Join(t.Namespaces, ", ")
		}
		if t.ExpiresInMS > 0 {
			expires = describe.DurationMS(t.ExpiresInMS)
		}
		cli.WriteRow(w, t.Name, t.Role, namespaces, t.CreatedAt, expires)
	}
}

func newTokenRevoke(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:         "revoke NAME",
		Short:       "Revoke an access token; requests with it will fail",
		SuggestFor:  []string{"delete", "remove", "rm"},
		Example:     `  rlstore token revoke checkout`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runTokenRevoke(ctx, a, c, &o, args[0])
		}),
	}
	o.Register(cmd)
	return cmd
}

func runTokenRevoke(ctx context.Context, a *cli.App, c *client.Client, o *cli.Confirmation, name string) error {
	tokens, err := c.Tokens(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(tokens, func(t api.Token) bool { return t.Name == name })
	if i < 0 && name == "root" {
		return errors.New("the root token can't be revoked; to replace it, change --root-token-file on each node")
	}
	if i < 0 {
		return fmt.Errorf("there is no token %q", name)
	}
	if isFullAdmin(tokens[i]) && !slices.ContainsFunc(slices.Concat(tokens[:i], tokens[i+1:]), isFullAdmin) {
		fmt.Fprintf(a.Stderr, "warning: %s is the only admin token. "+
			"If auth is on, you need a node with --root-token-file to get back in.\n", name)
	}
	what := fmt.Sprintf("This revokes token %s with role %s. Requests with it will fail.", name, tokens[i].Role)
	if err := a.Confirm(o, what); err != nil {
		return err
	}
	if err := c.RevokeToken(ctx, name); err != nil {
		return err
	}
	return a.Print(map[string]any{"revoked": name}, func(w io.Writer) {
		fmt.Fprintf(w, "revoked token %s; requests with it will fail\n", name)
	})
}

func isFullAdmin(t api.Token) bool { return t.Role == api.RoleAdmin && len(t.Namespaces) == 0 }
