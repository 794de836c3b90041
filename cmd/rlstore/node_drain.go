package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newNodeDrain(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:        "drain NODE",
		Short:      "Move all leaders away from a node until it restarts",
		SuggestFor: []string{"cordon", "evict", "stop"},
		Long: `Hand over every shard that a node leads. Until the node restarts, it doesn't lead any shards, but still
answers requests and replicates data. The command fails if no other node can take over.

You don't need this command to stop a node: SIGTERM does the same.`,
		Example:     `  rlstore node drain n2`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runNodeDrain(ctx, a, c, &o, args[0])
		}),
	}
	o.register(cmd)
	return cmd
}

func runNodeDrain(ctx context.Context, a *app, c *client.Client, o *confirmation, id string) error {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	if !hasNode(cluster.Nodes, id) {
		return fmt.Errorf("there is no node %q in this cluster", id)
	}
	if err := a.confirm(o, fmt.Sprintf("This drains %s: it will not lead any shards until it restarts.", id)); err != nil {
		return err
	}
	s, err := c.Drain(ctx, id)
	if err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) {
		fmt.Fprintf(w, "drained %s; it will not lead any shards until it restarts\n", id)
	})
}
