package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/discover"
	"github.com/rlstore/rlstore/internal/describe"
)

func newAuthStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show whether requests need an access token, and which callers have none",
		Long: `Show whether requests need a token, and whose requests were rejected in the last hour. Before
'rlstore auth enable', these are the requests that would have been rejected.`,
		Example:     `  rlstore auth status`,
		Annotations: needs(api.RoleRead),
		Args:        argsBetween(0, 0),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runAuthStatus(ctx, a, c)
		}),
	}
}

// authStatus combines the responses of all nodes.
type authStatus struct {
	api.Auth
	Missing []string `json:"missing,omitempty"` // nodes that did not respond
}

func runAuthStatus(ctx context.Context, a *app, c *client.Client) error {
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
	for i, url := range discover.NodeURLs(&cluster, a.endpoints) {
		list, err := a.rejectedBy(ctx, url)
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
	c, err := a.newClient([]string{endpoint})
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
		writeRow(w, "TOKEN", "ADDRESS", "NEEDS ROLE", "REASON", "REQUESTS", "LAST")
	}
	for _, r := range s.Rejected {
		writeRow(w, cmp.Or(r.Token, "-"), r.Address, r.Needs, r.Reason, r.Requests, r.LastAt)
	}
	if len(s.Missing) > 0 {
		fmt.Fprintf(w, "\nIncomplete: %s did not respond.\n", describe.And(s.Missing))
	}
}
