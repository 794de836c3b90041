package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func newJoin(a *cli.App) *cobra.Command {
	var m api.MemberRequest
	return &cobra.Command{
		Use:   "join NODE RAFT HTTP",
		Short: "Like approve, but identify the node by its addresses",
		Long: `Add a node to the cluster and wait until it is a member. The node must already be running with
--join. RAFT is the host:port that it advertises to other nodes, and HTTP is its base URL.

You rarely need this command: nodes with certificates add themselves, and for others,
'rlstore cluster approve NODE' is shorter. The new node becomes a voter once it has copied all data.`,
		Example:     `  rlstore cluster join n4 10.0.0.4:9101 http://10.0.0.4:8101`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(3, 3),
		PreRunE: func(_ *cobra.Command, args []string) error {
			m = api.MemberRequest{ID: args[0], Raft: args[1], HTTP: args[2]}
			return cli.InvalidUsage(m.Check())
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runJoin(ctx, a, c, m)
		}),
	}
}

func runJoin(ctx context.Context, a *cli.App, c *client.Client, m api.MemberRequest) error {
	result := "has joined"
	if before, err := c.Cluster(ctx); err == nil && hasNode(before.Nodes, m.ID) {
		result = "was already a member"
	}
	s, err := c.AddMember(ctx, m)
	if err != nil {
		return err
	}
	return a.Print(s, func(w io.Writer) {
		fmt.Fprintf(w, "%s %s; %s\n", m.ID, result, membersText(&s))
	})
}

func newApprove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:        "approve NODE",
		Short:      "Allow a waiting node to join the cluster",
		SuggestFor: []string{"accept", "add", "admit", "allow"},
		Long: `Let a node join the cluster. 'rlstore status' lists the nodes that are waiting to join. First check
that the address belongs to your node, because a member can read and change everything.

Nodes don't need approval if they have certificates (--certs-dir), or if they started the cluster.`,
		Example:     `  rlstore cluster approve n4`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE:     cli.CheckNodeArg,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runJoin(ctx, a, c, api.MemberRequest{ID: args[0]})
		}),
	}
}

type removeOptions struct {
	cli.Confirmation
	force bool
}

func newRemove(a *cli.App) *cobra.Command {
	var o removeOptions
	cmd := &cobra.Command{
		Use:        "remove NODE",
		Short:      "Remove a node from the cluster permanently",
		SuggestFor: []string{"delete", "evict", "kick", "leave", "rm"},
		Long: `Remove a node from the cluster permanently, whether it is running or lost. A running node first
transfers leadership of its shards. Stop it afterward. If the command is interrupted, run it again.

With a replication factor, the node's shards first move to other nodes. Keep it running until the
command returns, which can take minutes. If you interrupt the command, the removal continues in the
background. To keep the node, run 'rlstore cluster cancel removal'.

A removed node can't rejoin with its data. To reuse the machine, start a node with an empty data
directory.

To replace a node, add the new one first. The command warns if the remaining cluster tolerates fewer
node or zone failures, and requires --force if it can't survive another failure.`,
		Example:     `  rlstore cluster remove n3`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE:     cli.CheckNodeArg,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runRemove(ctx, a, c, &o, args[0])
		}),
	}
	o.Register(cmd)
	cmd.Flags().BoolVar(&o.force, "force", false,
		"remove the node even if the remaining cluster can't survive another failure")
	return cmd
}

func runRemove(ctx context.Context, a *cli.App, c *client.Client, o *removeOptions, id string) error {
	before, err := readCluster(ctx, c, api.RoleAdmin)
	if err == nil && !o.force && hasNode(before.Nodes, id) && health.HasSpareNodeWithout(&before, id) {
		// The cluster notices at once if a process ends, but not if it hangs or its machine loses power.
		fmt.Fprintln(a.Stderr, "checking that the other nodes are up")
		time.Sleep(peers.ReachableFor)
		before, err = c.Cluster(ctx)
	}
	if err != nil {
		return err
	}
	if health.LostMajority(&before) {
		return cli.UnavailableError(health.Problems(&before)[0])
	}
	// Removing a node that is already gone changes nothing.
	if hasNode(before.Nodes, id) {
		what := fmt.Sprintf("This removes %s from the cluster permanently.", id)
		if !health.HasSpareNodeWithout(&before, id) {
			what += " The remaining cluster will stop if it loses another node."
			if !o.force {
				return unsafeRemovalError(&before, id)
			}
		}
		for _, warning := range append(health.RemovalWarnings(&before, id), health.RemovalMemoryWarnings(&before, id)...) {
			fmt.Fprintln(a.Stderr, "warning:", warning)
		}
		if err := a.Confirm(&o.Confirmation, what); err != nil {
			return err
		}
	}
	s, err := removeAndWait(ctx, a, c, &before, id)
	if err != nil {
		return err
	}
	if !hasNode(before.Nodes, id) {
		return a.PrintText(s, fmt.Sprintf("nothing to remove: %s is not a member; %s", id, membersText(&s)), true)
	}
	return a.Print(s, func(w io.Writer) {
		fmt.Fprintf(w, "removed %s; %s\n", id, membersText(&s))
		if health.Reachable(&before, id) {
			fmt.Fprintf(w, "%s is still running; stop it.\n", id)
		}
	})
}

// removeAndWait removes a node, and waits for as long as its shards are moving away.
func removeAndWait(ctx context.Context, a *cli.App, c *client.Client, before *api.Cluster, id string) (api.Cluster, error) {
	if before.ReplicationFactor == "" || !hasNode(before.Nodes, id) {
		return c.RemoveMember(ctx, id)
	}
	defer showProgress(ctx, a, c, func(now *api.Cluster) string {
		if held := health.ShardsHeldBy(now, id); held != nil && health.Leaving(now, id) {
			return fmt.Sprintf("moving shards away from %s: %d left", id, len(held))
		}
		return ""
	})()
	after, err := c.RemoveMember(ctx, id)
	if err == nil {
		return after, nil
	}
	isGone := func(now *api.Cluster) bool { return !hasNode(now.Nodes, id) }
	if now, errRead := c.Cluster(ctx); errRead != nil || !health.Leaving(&now, id) && !isGone(&now) ||
		errors.Is(err, &api.Problem{Code: api.Forbidden}) {
		return after, err
	}
	after, err = awaitCluster(ctx, c, "the removal of "+id, func(now *api.Cluster) bool { return !health.Leaving(now, id) })
	if err == nil && !isGone(&after) {
		err = api.RemovalCanceled(id)
	}
	return after, err
}

// unsafeRemovalError explains why the cluster could not survive a failure without this node.
func unsafeRemovalError(c *api.Cluster, id string) error {
	for _, n := range c.Nodes {
		if n.ID != id && health.AwaitsVote(c, n.ID) {
			return fmt.Errorf("nothing was changed: %s can't vote yet; "+
				"try again when 'rlstore status' no longer shows 'no vote yet'", n.ID)
		}
		if n.ID != id && !n.Reachable {
			return fmt.Errorf("nothing was changed: %s is down; restart or replace it before you remove %s", n.ID, id)
		}
	}
	return cli.Usagef("nothing was changed: without %s, the cluster would stop if it lost another node. "+
		"Add a node first, or use --force", id)
}

func newReplace(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:        "replace NODE",
		Short:      "Replace a node that has lost its data",
		SuggestFor: []string{"reset", "repair"},
		Long: `If a node's machine or disk is lost, replace it with a node that has the same ID. First start the new
node with an empty data directory. It copies all data from the other nodes.

The old node can't rejoin, even if its disk is recovered. The command fails if that node is still running.
If the command is interrupted, run it again.`,
		Example:     `  rlstore cluster replace n3`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE:     cli.CheckNodeArg,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			id := args[0]
			if _, err := readClusterWithNode(ctx, c, id); err != nil {
				return err
			}
			what := fmt.Sprintf("This replaces %s with the node that is waiting under the same id. "+
				"The old data directory of %[1]s can't be used again.", id)
			if err := a.Confirm(&o, what); err != nil {
				return err
			}
			s, err := c.ReplaceMember(ctx, id)
			if err != nil {
				return err
			}
			return a.Print(s, func(w io.Writer) {
				fmt.Fprintf(w, "replaced %s, which is now copying the data; %s\n", id, membersText(&s))
			})
		}),
	}
	o.Register(cmd)
	return cmd
}

// membersText describes the cluster after a membership change.
func membersText(c *api.Cluster) string {
	var ids []string
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	return "the nodes are now " + strings.Join(ids, ", ")
}

// readCluster returns the cluster's state. If the token can't see it, the error asks for the given role.
func readCluster(ctx context.Context, c *client.Client, role api.Role) (api.Cluster, error) {
	cluster, err := c.Cluster(ctx)
	if err == nil && cluster.Redacted {
		err = fmt.Errorf("this needs an access token with the %s role for the whole cluster", role)
	}
	return cluster, err
}

// readClusterWithNode is like readCluster, but fails if there is no such node. This catches a wrong name before a
// command asks for confirmation. A waiting node counts, because an interrupted replacement may have removed the old
// one already.
func readClusterWithNode(ctx context.Context, c *client.Client, id string) (api.Cluster, error) {
	cluster, err := readCluster(ctx, c, api.RoleAdmin)
	if err == nil && !hasNode(cluster.Nodes, id) && !health.AwaitsApproval(&cluster, id) {
		err = fmt.Errorf("there is no node %s in this cluster", id)
	}
	return cluster, err
}

func hasNode(nodes []api.ClusterNode, id string) bool {
	return slices.ContainsFunc(nodes, func(n api.ClusterNode) bool { return n.ID == id })
}
