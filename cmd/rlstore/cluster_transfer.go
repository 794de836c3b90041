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

func newClusterTransfer(a *app) *cobra.Command {
	var shard uint32
	var to string
	return &cobra.Command{
		Use:   "transfer SHARD [NODE]",
		Short: "Make another node the leader of a shard",
		Long: `Make NODE the leader of a shard. Without NODE, the cluster chooses the least loaded node.
SHARD is a number or "catalog". After ten minutes, the cluster may move the leader again to
spread the load.`,
		SuggestFor: []string{"leader", "move", "move-leader"},
		Example: `  rlstore cluster transfer 2
  rlstore cluster transfer catalog n3`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 2),
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			shard, err = parseShard(args[0])
			if err != nil {
				return err
			}
			if len(args) == 2 {
				to = args[1]
				if to == "" {
					return usagef("NODE is empty; use a node's id, or leave it out")
				}
			}
			return nil
		},
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			leader, err := c.Transfer(ctx, shard, to)
			if err != nil {
				return err
			}
			return a.print(api.TransferResponse{Shard: shard, Leader: leader}, func(w io.Writer) {
				fmt.Fprintf(w, "%s now leads %s\n", leader, describe.ShardName(shard))
			})
		}),
	}
}
