package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newClusterJoin(a *app) *cobra.Command {
	var m api.MemberRequest
	return &cobra.Command{
		Use:   "join NODE RAFT HTTP",
		Short: "Like approve, but identify the node by its addresses",
		Long: `Add a node to the cluster and wait until it is a member. The node must already be running with
--join. RAFT is the host:port that it advertises to other nodes, and HTTP is its base URL.

You rarely need this command: nodes with certificates add themselves, and for others,
'rlstore cluster approve NODE' is shorter. The new node gets a vote once it has copied all data.`,
		Example:     `  rlstore cluster join n4 10.0.0.4:9101 http://10.0.0.4:8101`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(3, 3),
		PreRunE: func(_ *cobra.Command, args []string) error {
			m = api.MemberRequest{ID: args[0], Raft: args[1], HTTP: args[2]}
			if err := m.Check(); err != nil {
				return &usageError{err}
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runClusterJoin(ctx, a, c, m)
		}),
	}
}

func runClusterJoin(ctx context.Context, a *app, c *client.Client, m api.MemberRequest) error {
	s, err := c.AddMember(ctx, m)
	if err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) {
		fmt.Fprintf(w, "%s has joined; %s\n", m.ID, membersText(&s))
	})
}
