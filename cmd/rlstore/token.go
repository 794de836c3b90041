package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
)

func newTokenCreate(a *app) *cobra.Command {
	var t api.NewToken
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create an access token and print it once",
		Long: `Create an access token. Only the token goes to stdout, so you can write it to a file. It can't be shown
again. The roles are:

  take     take, refund, reserve, use permits, peek and explain
  metrics  read metrics
  read     read everything except snapshots and tokens
  write    take, read, edit policies and overrides, reset buckets
  admin    everything

With --namespace, the token can only use and see policies whose names begin with NS/.`,
		Example: `  rlstore token create checkout --role take --namespace shop > checkout.token
  rlstore token create me --role admin > me.token`,
		SuggestFor:  []string{"add", "new"},
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			if t.Role == "" {
				return usagef("missing --role; use %s", describe.Or(api.Roles))
			}
			if t.TTL < 0 || cmd.Flags().Changed("ttl") && t.TTL == 0 {
				return usagef("invalid --ttl %s; it must be above 0", time.Duration(t.TTL))
			}
			if cmd.Flags().Changed("namespace") && len(t.Namespaces) == 0 {
				return usagef("--namespace is empty; set it, or remove it to allow all namespaces")
			}
			t.Name = args[0]
			if err := t.Check(); err != nil {
				return &usageError{err}
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			created, err := c.CreateToken(ctx, t)
			if err != nil {
				return err
			}
			fmt.Fprintf(a.stderr, "created token %s; save it now, because it can't be shown again\n", t.Name)
			return a.print(created, func(w io.Writer) { fmt.Fprintln(w, created.Secret) })
		}),
	}
	cmd.Flags().StringVar((*string)(&t.Role), "role", "", "`role`: "+describe.Or(api.Roles))
	cmd.Flags().StringSliceVar(&t.Namespaces, "namespace", nil, "`namespace` that the token can use; can be repeated (default: all)")
	cmd.Flags().Var((*longDuration)(&t.TTL), "ttl", "`duration` until the token expires (default: never)")
	return cmd
}

func newTokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "list",
		Short:       "List all access tokens, without their secrets",
		Aliases:     []string{"ls"},
		Example:     `  rlstore token list`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			tokens, err := c.Tokens(ctx)
			if err != nil {
				return err
			}
			return a.print(api.TokenList{Tokens: tokens}, func(w io.Writer) { writeTokens(w, tokens) })
		}),
	}
}

func writeTokens(w io.Writer, tokens []api.Token) {
	writeRow(w, "NAME", "ROLE", "NAMESPACES", "CREATED", "EXPIRES IN")
	for _, t := range tokens {
		namespaces, expires := "all", "never"
		if len(t.Namespaces) > 0 {
			namespaces = strings.Join(t.Namespaces, ", ")
		}
		if t.ExpiresInMS > 0 {
			expires = describe.Millis(t.ExpiresInMS)
		}
		writeRow(w, t.Name, t.Role, namespaces, t.CreatedAt, expires)
	}
}

func newTokenRevoke(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:         "revoke NAME",
		Short:       "Revoke an access token; requests with it will fail",
		SuggestFor:  []string{"delete", "remove", "rm"},
		Example:     `  rlstore token revoke checkout`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runTokenRevoke(ctx, a, c, &o, args[0])
		}),
	}
	o.register(cmd)
	return cmd
}

func runTokenRevoke(ctx context.Context, a *app, c *client.Client, o *confirmation, name string) error {
	tokens, err := c.Tokens(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(tokens, func(t api.Token) bool { return t.Name == name })
	if i < 0 {
		return fmt.Errorf("there is no token %q", name)
	}
	if isFullAdmin(tokens[i]) && !slices.ContainsFunc(slices.Concat(tokens[:i], tokens[i+1:]), isFullAdmin) {
		fmt.Fprintf(a.stderr, "warning: %s is the only admin token. "+
			"If auth is on, you need a node with --root-token-file to get back in.\n", name)
	}
	if err := a.confirm(o,
		fmt.Sprintf("This revokes token %s with role %s. Requests with it will fail.", name, tokens[i].Role)); err != nil {
		return err
	}
	if err := c.RevokeToken(ctx, name); err != nil {
		return err
	}
	return a.print(map[string]any{"revoked": name}, func(w io.Writer) {
		fmt.Fprintf(w, "revoked token %s; requests with it will fail\n", name)
	})
}

func isFullAdmin(t api.Token) bool { return t.Role == api.RoleAdmin && len(t.Namespaces) == 0 }
