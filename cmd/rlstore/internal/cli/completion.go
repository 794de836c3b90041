package cli

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// addCompletion adds cobra's own completion commands, but with our usage errors.
func addCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	c, _, err := root.Find([]string{"completion"})
	if err != nil {
		panic(err) // cobra has just added it
	}
	c.Annotations = Traits(Offline)
	shells := c.Commands()
	for _, shell := range shells {
		shell.Args = ArgsBetween(0, 0)
	}
	requireSubcommand(c, shells)
}

// completePolicies lets shells complete the first argument of cmd and its subcommands, if that is a policy.
func (a *App) completePolicies(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		a.completePolicies(c)
	}
	takesPolicy := strings.Contains(cmd.Use, " POLICY") ||
		strings.Contains(cmd.Use, " NAME") && cmd.Parent().Name() == "policy"
	if !takesPolicy {
		return
	}
	cmd.ValidArgsFunction = func(
		cmd *cobra.Command, args []string, _ string,
	) (names []string, _ cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		a.Timeout = time.Second
		if c, err := a.Connect(cmd.Context()); err == nil {
			list, _ := c.Policies(cmd.Context()) // a shell can't show errors
			for _, p := range list.Policies {
				names = append(names, p.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
