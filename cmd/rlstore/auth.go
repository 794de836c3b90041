package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
)

func newAuthEnable(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:   "enable",
		Short: "Reject requests without a sufficient access token",
		Long: `Reject requests without a sufficient token from now on. This needs an admin token.
To see who would be rejected, run 'rlstore auth status' first.

Until you run this command, anyone can create tokens. So it lists all admin tokens. Revoke those that
you don't know, and check the others with 'rlstore token list'.`,
		Example:     `  rlstore auth enable`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		RunE:        func(cmd *cobra.Command, _ []string) error { return runAuthEnable(cmd, a, &o) },
	}
	o.register(cmd)
	return cmd
}

func runAuthEnable(cmd *cobra.Command, a *app, o *confirmation) error {
	if a.token == "" && a.tokenFile == "" {
		return usagef("without an admin token, you would lock yourself out. Create one with 'rlstore token create NAME --role admin' and pass it in RLSTORE_TOKEN or with --token-file")
	}
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	known, err := a.showAdmins(cmd.Context(), c, nil)
	if err != nil {
		return err
	}
	if err := a.confirm(o, "The cluster then rejects requests without a sufficient token. To see whose, run 'rlstore auth status'."); err != nil {
		return err
	}
	if err := a.setAuth(cmd.Context(), c, true); err != nil {
		return err
	}
	_, err = a.showAdmins(cmd.Context(), c, known) // somebody may have created one in the meantime
	return err
}

// showAdmins lists the admin tokens, except known ones. It returns all of them.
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
	fmt.Fprintln(a.err, "These tokens have the role admin. Revoke those that you don't know:")
	table := tabwriter.NewWriter(a.err, 0, 0, 2, ' ', 0)
	writeTokens(table, unknown)
	return tokens, table.Flush()
}

func newAuthDisable(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:         "disable",
		Short:       "Accept all requests, with or without an access token",
		Example:     `  rlstore auth disable`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		RunE:        func(cmd *cobra.Command, _ []string) error { return runAuthDisable(cmd, a, &o) },
	}
	o.register(cmd)
	return cmd
}

func runAuthDisable(cmd *cobra.Command, a *app, o *confirmation) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	if err := a.confirm(o, "Anyone who can reach a node can then read and change everything."); err != nil {
		return err
	}
	return a.setAuth(cmd.Context(), c, false)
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

func newAuthStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show whether requests need an access token, and which callers have none",
		Long: `Show whether requests need a token, and whose requests were rejected in the last hour. Before
'rlstore auth enable', these are the requests that would have been rejected.`,
		Example:     `  rlstore auth status`,
		Annotations: reads(""),
		Args:        argsBetween(0, 0),
		RunE:        func(cmd *cobra.Command, _ []string) error { return runAuthStatus(cmd, a) },
	}
}

// authStatus is what all nodes say together.
type authStatus struct {
	api.Auth
	Missing []string `json:"missing,omitempty"` // nodes that did not respond
}

func runAuthStatus(cmd *cobra.Command, a *app) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	var s authStatus
	if s.Auth, err = c.Auth(cmd.Context()); err != nil {
		return err
	}
	cluster, err := c.Cluster(cmd.Context())
	if err != nil {
		return err
	}
	// Each node knows only its own callers.
	all := map[api.RejectedCaller]api.RejectedCaller{} // by all fields but Requests and LastAt
	for i, at := range a.addresses(&cluster) {
		list, err := a.rejectedBy(cmd.Context(), at)
		if err != nil {
			s.Missing = append(s.Missing, cluster.Nodes[i].ID)
		}
		for _, r := range list {
			id := r
			id.Requests, id.LastAt = 0, ""
			r.Requests += all[id].Requests
			r.LastAt = max(r.LastAt, all[id].LastAt)
			all[id] = r
		}
	}
	s.Rejected = slices.SortedFunc(maps.Values(all), func(a, b api.RejectedCaller) int {
		return cmp.Or(strings.Compare(b.LastAt, a.LastAt), strings.Compare(a.Address, b.Address))
	})
	return a.print(s, func(w io.Writer) { writeAuthStatus(w, &s) })
}

// rejectedBy returns the callers that one node has rejected, or would have.
func (a *app) rejectedBy(ctx context.Context, endpoint string) ([]api.RejectedCaller, error) {
	opts, err := a.options()
	if err != nil {
		return nil, err
	}
	c, err := client.New([]string{endpoint}, opts...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	auth, err := c.Auth(ctx)
	return auth.Rejected, err
}

func writeAuthStatus(w io.Writer, s *authStatus) {
	fmt.Fprintln(w, authText(&s.Auth))
	if len(s.Rejected) > 0 {
		fmt.Fprint(w, "\nIn the last hour, these requests had no token or the wrong one. They fail only while auth is enabled:\n\n")
		row(w, "TOKEN", "ADDRESS", "NEEDS ROLE", "REASON", "REQUESTS", "LAST")
	}
	for _, r := range s.Rejected {
		row(w, cmp.Or(r.Token, "-"), r.Address, r.Needs, r.Reason, r.Requests, r.LastAt)
	}
	if len(s.Missing) > 0 {
		fmt.Fprintf(w, "\nIncomplete: %s did not respond.\n", describe.And(s.Missing))
	}
}
