package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newClusterFinalize(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:        "finalize-upgrade",
		Short:      "Switch to the newest data format after an upgrade",
		SuggestFor: []string{"upgrade"},
		Long: `Switch the cluster to the newest data format that all nodes support. All nodes must be running.

Until you run this command, upgraded nodes write the old format, so you can roll them back. Afterwards,
versions that don't support the new format refuse to start.`,
		Example:     `  rlstore cluster finalize-upgrade`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(0, 0),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runClusterFinalize(ctx, a, c, &o)
		}),
	}
	o.register(cmd)
	return cmd
}

func runClusterFinalize(ctx context.Context, a *app, c *client.Client, o *confirmation) error {
	before, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	what := "This switches the cluster to the newest format that all nodes support. " +
		"You can't roll back to a version that doesn't support it."
	if err := a.confirm(o, what); err != nil {
		return err
	}
	after, err := c.FinalizeUpgrade(ctx)
	if err != nil {
		return err
	}
	return a.print(after, func(w io.Writer) {
		if after.Format.Active == before.Format.Active {
			fmt.Fprintf(w, "nothing changed: format %d is the newest that all nodes support; "+
				"'rlstore status' shows their versions\n", after.Format.Active)
		} else {
			fmt.Fprintf(w, "switched from format %d to %d\n", before.Format.Active, after.Format.Active)
		}
	})
}
