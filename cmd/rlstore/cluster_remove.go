package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
)

type removeOptions struct {
	confirmation
	force bool
}

func newClusterRemove(a *app) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use:        "remove NODE",
		Short:      "Remove a node from the cluster for good",
		SuggestFor: []string{"delete", "evict", "kick", "leave", "rm"},
		Long: `Remove a node from the cluster for good, whether it runs or is lost. A running node first
hands over the shards that it leads; stop it afterwards. If the command is interrupted, run
it again.

A removed node can't come back with its data. To use the machine again, start a node with an
empty data directory.

To replace a node, add the new one first. If the remaining cluster can't survive another
failure, this command needs --force.`,
		Example:     `  rlstore cluster remove n3`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := api.CheckNodeID(args[0]); err != nil {
				return &usageError{err}
			}
			return runClusterRemove(cmd, a, &o, args[0])
		},
	}
	o.register(cmd)
	cmd.Flags().BoolVar(&o.force, "force", false, "remove the node even if the remaining cluster can't survive another failure")
	return cmd
}

func runClusterRemove(cmd *cobra.Command, a *app, o *removeOptions, id string) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	before, err := c.Cluster(cmd.Context())
	if err != nil {
		return err
	}
	markStopped(&before)
	if describe.LostMajority(&before) {
		return client.ErrUnavailable // failure says which nodes are missing
	}
	// Removing a node that is gone already changes nothing.
	if slices.ContainsFunc(before.Nodes, func(n api.ClusterNode) bool { return n.ID == id }) {
		what := fmt.Sprintf("This removes %s from the cluster for good.", id)
		if !describe.SurvivesFailure(&before, id) {
			what += " The remaining cluster stops if it loses another node."
			if !o.force {
				for _, n := range before.Nodes {
					if n.ID != id && describe.AwaitsVote(&before, n.ID) {
						return fmt.Errorf("nothing was changed: %s can't vote yet; try again when 'rlstore status' no longer shows 'no vote yet'", n.ID)
					}
				}
				return usagef("nothing was changed: without %s, the cluster stops if it loses another node. Add a node first, or use --force", id)
			}
		}
		if err := a.confirm(&o.confirmation, what); err != nil {
			return err
		}
	}
	s, err := c.RemoveMember(cmd.Context(), id)
	if err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) {
		fmt.Fprintf(w, "removed %s; %s\n", id, members(&s))
		if describe.Reachable(&before, id) {
			fmt.Fprintf(w, "The process of %s is still running; stop it.\n", id)
		}
	})
}

// members lists the nodes of the cluster.
func members(c *api.Cluster) string {
	var ids []string
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	return "the nodes are now " + strings.Join(ids, ", ")
}
