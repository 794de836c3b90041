// Package policycmd implements the commands that show and change policies and their overrides.
package policycmd

import (
	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

// New returns the policy commands.
func New(a *cli.App) *cobra.Command {
	cmd := cli.NewGroup("policy", "Show and change policies",
		newList(a), newGet(a), newApply(a), newDiff(a), newDelete(a), newLint(a), newHistory(a), newRevert(a),
		cli.NewGroup("override", "Give keys plans, contracts and boosts, or ban them",
			newOverrideSet(a), newOverrideList(a), newOverrideRemove(a)))
	cmd.SuggestFor = []string{"policies"}
	cmd.Annotations = cli.Traits(cli.RejectsEmpty, cli.RejectsTwice)
	return cmd
}
