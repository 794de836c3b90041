package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/describe"
)

type tokenOptions struct {
	role       string
	namespaces []string
	ttl        time.Duration
}

func newTokenCreate(a *app) *cobra.Command {
	var o tokenOptions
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
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.role == "" {
				return usagef("missing --role; use one of %s", roleNames())
			}
			if o.ttl < 0 || cmd.Flags().Changed("ttl") && o.ttl == 0 {
				return usagef("invalid --ttl %s; it must be above 0", o.ttl)
			}
			if cmd.Flags().Changed("namespace") && len(o.namespaces) == 0 {
				return usagef("--namespace is empty; set it, or remove it to allow all namespaces")
			}
			t := api.NewToken{Name: args[0], Role: api.Role(o.role), Namespaces: o.namespaces, TTL: api.Duration(o.ttl)}
			if err := t.Check(); err != nil {
				return &usageError{&messageError{errorText(err), err}}
			}
			return runTokenCreate(cmd, a, t)
		},
	}
	cmd.Flags().StringVar(&o.role, "role", "", "`role`: "+roleNames())
	cmd.Flags().StringSliceVar(&o.namespaces, "namespace", nil, "`namespace` that the token can use; can be repeated (default: all)")
	cmd.Flags().Var((*longDuration)(&o.ttl), "ttl", "`duration` until the token expires (default: never)")
	return cmd
}

func roleNames() string {
	var names []string
	for _, r := range api.Roles {
		names = append(names, string(r))
	}
	return strings.Join(names, ", ")
}

func runTokenCreate(cmd *cobra.Command, a *app, t api.NewToken) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	created, err := c.CreateToken(cmd.Context(), t)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.stderr, "created token %s; save it now, because it can't be shown again\n", t.Name)
	return a.print(created, func(w io.Writer) { fmt.Fprintln(w, created.Secret) })
}

func newTokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "list",
		Short:       "List all access tokens, without their secrets",
		Aliases:     []string{"ls"},
		Example:     `  rlstore token list`,
		Annotations: reads(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		RunE:        func(cmd *cobra.Command, _ []string) error { return runTokenList(cmd, a) },
	}
}

func runTokenList(cmd *cobra.Command, a *app) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	tokens, err := c.Tokens(cmd.Context())
	if err != nil {
		return err
	}
	return a.print(api.TokenList{Tokens: tokens}, func(w io.Writer) { writeTokens(w, tokens) })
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
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		RunE:        func(cmd *cobra.Command, args []string) error { return runTokenRevoke(cmd, a, &o, args[0]) },
	}
	o.register(cmd)
	return cmd
}

func runTokenRevoke(cmd *cobra.Command, a *app, o *confirmation, name string) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	tokens, err := c.Tokens(cmd.Context())
	if err != nil {
		return err
	}
	i := slices.IndexFunc(tokens, func(t api.Token) bool { return t.Name == name })
	if i < 0 {
		return fmt.Errorf("there is no token %q", name)
	}
	if admins := fullAdmins(tokens); len(admins) == 1 && admins[0].Name == name {
		fmt.Fprintf(a.stderr, "warning: %s is the only admin token. If auth is on, you need a node with --root-token-file to get back in.\n", name)
	}
	if err := a.confirm(o, fmt.Sprintf("This revokes token %s with role %s. Requests with it will fail.", name, tokens[i].Role)); err != nil {
		return err
	}
	if err := c.RevokeToken(cmd.Context(), name); err != nil {
		return err
	}
	return a.print(map[string]any{"revoked": name}, func(w io.Writer) {
		fmt.Fprintf(w, "revoked token %s; requests with it will fail\n", name)
	})
}

// fullAdmins returns the tokens that may do everything.
func fullAdmins(tokens []api.Token) (out []api.Token) {
	for _, t := range tokens {
		if t.Role == api.RoleAdmin && len(t.Namespaces) == 0 {
			out = append(out, t)
		}
	}
	return out
}
