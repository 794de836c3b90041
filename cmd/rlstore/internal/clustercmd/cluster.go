// Package clustercmd implements the commands that show and change a cluster's nodes, shards, leaders and settings.
package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

// NewCluster returns the cluster commands.
func NewCluster(a *cli.App) *cobra.Command {
	return cli.NewGroup("cluster", "Show and change nodes and leaders",
		NewStatus(a), newApprove(a), newJoin(a), newRemove(a), newReplace(a),
		newTransfer(a), newEnforcement(a), newSet(a), newSplit(a), newCancel(a), newFinalize(a))
}

// NewNode returns the node commands.
func NewNode(a *cli.App) *cobra.Command {
	return cli.NewGroup("node", "Manage a single node", newHealth(a), newDrain(a))
}
