package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/discover"
	"github.com/rlstore/rlstore/internal/describe"
)

type removeOptions struct {
	confirmation
	force bool
}

func newClusterRemove(a *app) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use:        "remove NODE",
		Short:      "Remove a node from the cluster permanently",
		SuggestFor: []string{"delete", "evict", "kick", "leave", "rm"},
		Long: `Remove a node from the cluster permanently, whether it is running or lost. A running node first
hands over the shards that it leads; stop it afterwards. If the command is interrupted, run
it again.

A removed node can't come back with its data. To use the machine again, start a node with an
empty data directory.

To replace a node, add the new one first. If the remaining cluster can't survive another
failure, this command needs --force.`,
		Example:     `  rlstore cluster remove n3`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runClusterRemove(ctx, a, c, &o, args[0])
		}),
	}
	o.register(cmd)
	cmd.Flags().BoolVar(&o.force, "force", false, "remove the node even if the remaining cluster can't survive another failure")
	return cmd
}

func runClusterRemove(ctx context.Context, a *app, c *client.Client, o *removeOptions, id string) error {
	before, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	discover.MarkStopped(&before)
	if describe.LostMajority(&before) {
		return client.ErrUnavailable // diagnose says which nodes are missing
	}
	// Removing a node that is already gone changes nothing.
	if hasNode(before.Nodes, id) {
		what := fmt.Sprintf("This removes %s from the cluster permanently.", id)
		if !describe.SurvivesFailure(&before, id) {
			what += " The remaining cluster will stop if it loses another node."
			if !o.force {
				return unsafeRemovalError(&before, id)
			}
		}
		if err := a.confirm(&o.confirmation, what); err != nil {
			return err
		}
	}
	s, err := c.RemoveMember(ctx, id)
	if err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) {
		fmt.Fprintf(w, "removed %s; %s\n", id, membersText(&s))
		if describe.Reachable(&before, id) {
			fmt.Fprintf(w, "%s is still running; stop it.\n", id)
		}
	})
}

// unsafeRemovalError explains why the cluster could not survive a failure without this node.
func unsafeRemovalError(c *api.Cluster, id string) error {
	for _, n := range c.Nodes {
		if n.ID != id && describe.AwaitsVote(c, n.ID) {
			return fmt.Errorf("nothing was changed: %s can't vote yet; try again when 'rlstore status' no longer shows 'no vote yet'", n.ID)
		}
		if n.ID != id && !n.Reachable {
			return usagef("nothing was changed: %s is down; restart or replace it before you remove %s", n.ID, id)
		}
	}
	return usagef("nothing was changed: without %s, the cluster would stop if it lost another node. "+
		"Add a node first, or use --force", id)
}
