package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

func newClusterReplace(a *app) *cobra.Command {
	var o confirmation
	cmd := &cobra.Command{
		Use:        "replace NODE",
		Short:      "Replace a node that has lost its data",
		SuggestFor: []string{"reset", "repair"},
		Long: `Replace a node whose machine or disk is lost with one that has the same id. First start the new
one with an empty data directory. It copies all data from the other nodes.

The old node can't come back, even if its disk reappears. While it still runs, the command fails.`,
		Example:     `  rlstore cluster replace n3`,
		Annotations: writes(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		PreRunE:     checkNodeArg,
		RunE:        func(cmd *cobra.Command, args []string) error { return runClusterReplace(cmd, a, &o, args[0]) },
	}
	o.register(cmd)
	return cmd
}

func runClusterReplace(cmd *cobra.Command, a *app, o *confirmation, id string) error {
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	what := fmt.Sprintf("This replaces %s with the node that is waiting under the same id. The old data directory of %[1]s can't be used again.", id)
	if err := a.confirm(o, what); err != nil {
		return err
	}
	s, err := c.ReplaceMember(cmd.Context(), id)
	if err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) {
		fmt.Fprintf(w, "replaced %s, which is now copying the data; %s\n", id, membersText(&s))
	})
}
