package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/describe"
)

func newClusterTransfer(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer SHARD [NODE]",
		Short: "Make another node the leader of a shard",
		Long: `Make NODE the leader of a shard. Without NODE, the cluster chooses the least loaded node.
SHARD is a number or "catalog". After ten minutes, the cluster may move the leader again to
spread the load.`,
		SuggestFor: []string{"leader", "move", "move-leader"},
		Example: `  rlstore cluster transfer 2
  rlstore cluster transfer catalog n3`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			shard, err := parseShard(args[0])
			if err != nil {
				return err
			}
			to := ""
			if len(args) == 2 {
				to = args[1]
				if to == "" {
					return usagef("NODE is empty; use a node's id, or leave it out")
				}
			}
			return runClusterTransfer(cmd, a, shard, to)
		},
	}
}

func runClusterTransfer(cmd *cobra.Command, a *app, shard uint32, to string) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	leader, err := c.Transfer(cmd.Context(), shard, to)
	if err != nil {
		return err
	}
	return a.print(api.TransferResponse{Shard: shard, Leader: leader}, func(w io.Writer) {
		fmt.Fprintf(w, "%s now leads %s\n", leader, describe.ShardName(shard))
	})
}
