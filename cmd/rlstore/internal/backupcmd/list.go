package backupcmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

func newList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List automatic backups",
		Long: `List the backups in the responding node's --backup-to destination, oldest first, including backups from
other clusters. To restore one, run 'rlstore snapshot restore --backup NAME'.`,
		Example:     "  rlstore snapshot list",
		Annotations: cli.NeedsRole(api.RoleAdmin, cli.ReadOnly),
		Args:        cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			list, err := c.Backups(ctx)
			if err != nil {
				return err
			}
			if len(list.Backups) == 0 {
				fmt.Fprintf(a.Stderr, "node %s has found no backups at %s\n", list.NodeID, list.Destination)
			}
			return a.Print(list, func(w io.Writer) { writeBackups(w, &list) })
		}),
	}
}

func writeBackups(w io.Writer, list *api.BackupList) {
	cli.WriteRow(w, "NAME", "SAVED", "SIZE", "CLUSTER")
	for _, b := range list.Backups {
		cluster := "another"
		if b.ClusterID == list.ClusterID {
			cluster = "this one"
		}
		cli.WriteRow(w, b.Name, b.SavedAt.UTC().Format(time.RFC3339), fmt.Sprintf("%d KiB", (b.SizeBytes+1023)>>10), cluster)
	}
}
