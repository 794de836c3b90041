package clustercmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/observe/health"
)

func newTransfer(a *cli.App) *cobra.Command {
	var shard uint32
	var to string
	return &cobra.Command{
		Use:   "transfer SHARD [NODE]",
		Short: "Transfer a shard's leadership to another node",
		Long: `Make NODE the leader of a shard. Without NODE, the cluster chooses the least loaded node.
SHARD is a number or "catalog". After ten minutes, the cluster may move the leader again to
spread the load.`,
		SuggestFor: []string{"leader", "move", "move-leader"},
		Example: `  rlstore cluster transfer 2
  rlstore cluster transfer catalog n3`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 2),
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			if len(args) == 2 {
				to = args[1]
				if to == "" {
					return cli.Usagef("NODE is empty; use a node's id, or leave it out")
				}
			}
			shard, err = parseShard(args[0])
			return err
		},
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			before, _ := c.Cluster(ctx) // only for a note
			leader, err := c.Transfer(ctx, shard, to)
			if err != nil {
				return err
			}
			if slices.Contains(health.ShardsLedBy(&before, leader), shard) {
				fmt.Fprintf(a.Stderr, "note: nothing changed, because %s was already the leader\n", leader)
			}
			return a.Print(api.TransferResponse{Shard: shard, Leader: leader}, func(w io.Writer) {
				fmt.Fprintf(w, "%s now leads %s\n", leader, describe.ShardName(shard))
			})
		}),
	}
}

// parseShard is the reverse of describe.ShardID.
func parseShard(s string) (uint32, error) {
	if s == "catalog" {
		return 0, nil
	}
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		return 0, cli.Usagef("invalid SHARD %q; use a number or \"catalog\"", s)
	}
	return uint32(n), nil
}

func newDrain(a *cli.App) *cobra.Command {
	var o cli.Confirmation
	cmd := &cobra.Command{
		Use:        "drain NODE",
		Short:      "Transfer leadership away from a node until it restarts",
		SuggestFor: []string{"cordon", "evict", "stop"},
		Long: `Transfer leadership of a node's shards to other nodes. Until the node restarts, its /readyz check fails
and it leads a shard only if no other node can. It continues to serve requests and replicate data. The
command fails if no other node can take over.

You don't need to drain a node before stopping it, because SIGTERM also transfers leadership.`,
		Example:     `  rlstore node drain n2`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(1, 1),
		PreRunE:     cli.CheckNodeArg,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runDrain(ctx, a, c, &o, args[0])
		}),
	}
	o.Register(cmd)
	return cmd
}

func runDrain(ctx context.Context, a *cli.App, c *client.Client, o *cli.Confirmation, id string) error {
	before, err := readClusterWithNode(ctx, c, id)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(before.Nodes, func(n api.ClusterNode) bool { return n.ID == id && n.Draining }) {
		fmt.Fprintf(a.Stderr, "note: %s is already draining\n", id)
	}
	if !health.CanStop(&before, id) {
		fmt.Fprintf(a.Stderr, "warning: the cluster has no majority without %s, "+
			"so stopping or restarting it now would cause an outage\n", id)
	}
	what := fmt.Sprintf("This drains %s: until it restarts, it leads only if no other node can, and /readyz fails.", id)
	if err := a.Confirm(o, what); err != nil {
		return err
	}
	s, err := c.Drain(ctx, id)
	if err != nil {
		return err
	}
	return a.Print(s, func(w io.Writer) {
		fmt.Fprintf(w, "drained %s; restart it to end the drain\n", id)
	})
}
