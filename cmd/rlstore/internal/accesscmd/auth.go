package accesscmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/discover"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// NewAuth returns the auth commands.
func NewAuth(a *cli.App) *cobra.Command {
	return cli.NewGroup("auth", "Control whether requests need an access token",
		newAuthEnable(a), newAuthDisable(a), newAuthStatus(a))
}

func newAuthEnable(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:   "enable",
		Short: "Require an authorized access token for requests",
		Long: `Reject all further requests that lack an authorized access token. This command requires an admin token.
To see who would be rejected, run 'rlstore auth status' first.

Until you run this command, anyone can create tokens, so the command lists all admin tokens. Revoke any that
you don't recognize, and check the others with 'rlstore token list'.`,
		Example:     `  rlstore auth enable`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(0, 0),
		PreRunE: func(*cobra.Command, []string) error {
			if !a.HasToken() {
				return cli.Usagef("without an admin token, you would lock yourself out. " +
					"Create one with 'rlstore token create NAME --role admin' " +
					"and pass it in RLSTORE_TOKEN or with --token-file")
			}
			return nil
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			known, err := showAdmins(ctx, a, c, nil)
			if err != nil {
				return err
			}
			what := "The cluster will reject requests without a token that permits them. " +
				"To see who is affected, run 'rlstore auth status'."
			if err := a.Confirm(&o, what); err != nil {
				return err
			}
			if err := setAuth(ctx, a, c, true); err != nil {
				return err
			}
			_, err = showAdmins(ctx, a, c, known) // somebody may have created one in the meantime
			return err
		}),
	}
	o.Register(cmd)
	return cmd
}

// showAdmins prints the admin tokens that are not in known, and returns all admin tokens.
func showAdmins(ctx context.Context, a *cli.App, c *client.Client, known []api.Token) ([]api.Token, error) {
	tokens, err := c.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	tokens = slices.DeleteFunc(tokens, func(t api.Token) bool { return t.Role != api.RoleAdmin })
	unknown := slices.DeleteFunc(slices.Clone(tokens), func(t api.Token) bool {
		return slices.ContainsFunc(known, func(k api.Token) bool {
			return k.Name == t.Name && k.CreatedAt == t.CreatedAt
		})
	})
	if len(unknown) == 0 {
		return tokens, nil
	}
	fmt.Fprintln(a.Stderr, "These tokens have the admin role. Revoke any that you don't recognize:")
	return tokens, cli.WriteTable(a.Stderr, func(w io.Writer) { writeTokens(w, unknown) })
}

func newAuthDisable(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:         "disable",
		Short:       "Accept all requests, with or without an access token",
		Example:     `  rlstore auth disable`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			what := "Anyone who can reach a node will be able to read and change everything."
			if err := a.Confirm(&o, what); err != nil {
				return err
			}
			return setAuth(ctx, a, c, false)
		}),
	}
	o.Register(cmd)
	return cmd
}

func setAuth(ctx context.Context, a *cli.App, c *client.Client, enabled bool) error {
	before, errBefore := c.Auth(ctx)
	auth, err := c.SetAuth(ctx, enabled)
	if err != nil {
		return err
	}
	if errBefore == nil && before.Enabled == enabled {
		fmt.Fprintln(a.Stderr, "note: nothing changed, because auth was already", authText(&auth))
	}
	return a.Print(auth, func(w io.Writer) { fmt.Fprintln(w, authText(&auth)) })
}

func authText(auth *api.Auth) string {
	if auth.Enabled {
		return "enabled: requests need a token"
	}
	return "disabled: requests don't need a token"
}

func newAuthStatus(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show whether requests need an access token, and which callers have none",
		Long: `Show whether requests need a token, and whose requests were rejected in the last hour. Before
'rlstore auth enable', these are the requests that would have been rejected.`,
		Example:     `  rlstore auth status`,
		Annotations: cli.NeedsRole(api.RoleRead),
		Args:        cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runAuthStatus(ctx, a, c)
		}),
	}
}

// authStatus combines the responses of all nodes.
type authStatus struct {
	api.Auth
	Missing []string `json:"missing,omitempty"` // nodes that did not respond
}

func runAuthStatus(ctx context.Context, a *cli.App, c *client.Client) error {
	auth, err := c.Auth(ctx)
	if err != nil {
		return err
	}
	s := authStatus{Auth: auth}
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	// Each node knows only its own callers.
	all := map[api.RejectedCaller]api.RejectedCaller{} // keyed by all fields except Requests and LastAt
	for i, url := range discover.NodeURLs(&cluster, a.Endpoints) {
		var own api.Auth
		node := cluster.Nodes[i]
		if node.Reachable { // otherwise, we would wait for --timeout
			own, err = authOf(ctx, a, url)
		}
		if !node.Reachable || err != nil {
			s.Missing = append(s.Missing, node.ID)
		}
		s.Expiring = append(s.Expiring, own.Expiring...)
		for _, r := range own.Rejected {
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
	slices.SortFunc(s.Expiring, func(a, b api.Token) int { return strings.Compare(a.Name, b.Name) })
	s.Expiring = slices.CompactFunc(s.Expiring, func(a, b api.Token) bool { return a.Name == b.Name })
	return a.Print(s, func(w io.Writer) { writeAuthStatus(w, &s) })
}

// authOf returns what one node knows about its callers.
func authOf(ctx context.Context, a *cli.App, endpoint string) (api.Auth, error) {
	c, err := a.NewClient([]string{endpoint})
	if err != nil {
		return api.Auth{}, err
	}
	defer c.Close()
	return c.Auth(ctx)
}

func writeAuthStatus(w io.Writer, s *authStatus) {
	fmt.Fprintln(w, authText(&s.Auth))
	for _, t := range s.Expiring {
		left := (time.Duration(t.ExpiresInMS) * time.Millisecond).Round(time.Second)
		fmt.Fprintf(w, "warning: the token %s is still in use, and expires in %v; replace it\n", t.Name, left)
	}
	if len(s.Rejected) > 0 {
		fmt.Fprint(w, "\nIn the last hour, these requests had no token or the wrong one. "+
			"They fail only while auth is enabled:\n\n")
		cli.WriteRow(w, "TOKEN", "ADDRESS", "NEEDS ROLE", "REASON", "REQUESTS", "LAST")
	}
	for _, r := range s.Rejected {
		cli.WriteRow(w, cmp.Or(r.Token, "-"), r.Address, r.Needs, r.Reason, r.Requests, r.LastAt)
	}
	if len(s.Missing) > 0 {
		fmt.Fprintf(w, "\nIncomplete: %s did not respond.\n", describe.And(s.Missing))
	}
}
