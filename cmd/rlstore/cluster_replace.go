package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

func newClusterReplace(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:        "replace NODE",
		Short:      "Replace a node that has lost its data",
		SuggestFor: []string{"reset", "repair"},
		Long: `If a node's machine or disk is lost, replace it with a node that has the same id. First start the new
one with an empty data directory. It copies all data from the other nodes.

The old node can't come back, even if its disk reappears. The command fails if that node is still running.`,
		Example:     `  rlstore cluster replace n3`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			id := args[0]
			what := fmt.Sprintf("This replaces %s with the node that is waiting under the same id. "+
				"The old data directory of %[1]s can't be used again.", id)
			if err := a.confirm(&o, what); err != nil {
				return err
			}
			s, err := c.ReplaceMember(ctx, id)
			if err != nil {
				return err
			}
			return a.print(s, func(w io.Writer) {
				fmt.Fprintf(w, "replaced %s, which is now copying the data; %s\n", id, membersText(&s))
			})
		}),
	}
	o.register(cmd)
	return cmd
}
