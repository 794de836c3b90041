package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newClusterApprove(a *app) *cobra.Command {
	return &cobra.Command{
		Use:        "approve NODE",
		Short:      "Let a waiting node join the cluster",
		SuggestFor: []string{"accept", "add", "admit", "allow"},
		Long: `Let a node join the cluster. 'rlstore status' lists the nodes that are waiting to join. First check
that the address belongs to your node, because a member can read and change everything.

Nodes don't need approval if they have certificates (--certs-dir), or if they started the cluster.`,
		Example:     `  rlstore cluster approve n4`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			// Send the request even if the node is listed as a member: it may have joined only some shards.
			return runClusterJoin(ctx, a, c, api.MemberRequest{ID: args[0]})
		}),
	}
}
