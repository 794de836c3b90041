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

func newClusterApprove(a *app) *cobra.Command {
	return &cobra.Command{
		Use:        "approve NODE",
		Short:      "Let a waiting node join the cluster",
		SuggestFor: []string{"accept", "add", "admit", "allow"},
		Long: `Let a node join the cluster. 'rlstore status' lists the nodes that are waiting to join. First check
that the address belongs to your node, because a member can read and change everything.

Nodes don't need approval if they have certificates (--certs-dir), or if they started the cluster.`,
		Example:     `  rlstore cluster approve n4`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			cluster, err := c.Cluster(ctx)
			if err != nil {
				return err
			}
			if hasNode(cluster.Nodes, args[0]) && !describe.IsWaiting(&cluster, args[0]) {
				return a.print(cluster, func(w io.Writer) { fmt.Fprintf(w, "nothing changed: %s is already a member\n", args[0]) })
			}
			return runClusterJoin(ctx, a, c, api.MemberRequest{ID: args[0]})
		}),
	}
}
