package main

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() { cobra.EnableCommandSorting = false } // the most useful commands come first

// usage hides global flags from a command's help if the command doesn't use them.
func usage(show func(*cobra.Command) error) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		if annotation(cmd, keyOffline) != "" {
			cmd.Root().PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "output" || cmd.Name() == "serve" })
		}
		return show(cmd)
	}
}

// newHelp is cobra's own help, but unknown commands are errors.
func newHelp() *cobra.Command {
	return &cobra.Command{
		Use:   "help [command]",
		Short: "Show help for a command",
		// Help must work even if an environment variable is invalid.
		PersistentPreRunE: func(*cobra.Command, []string) error { return nil },
		RunE: func(cmd *cobra.Command, args []string) error {
			about, rest, err := cmd.Root().Find(args)
			if err != nil {
				return &usageError{err}
			}
			if err := noSuchCommand(about, rest); err != nil {
				return err
			}
			about.InitDefaultHelpFlag()
			return about.Help()
		},
	}
}

// addCompletion adds cobra's own completion commands, but with our usage errors.
func addCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	c, _, err := root.Find([]string{"completion"})
	if err != nil {
		panic(err) // cobra has just added it
	}
	c.Annotations = offline
	shells := c.Commands()
	for _, shell := range shells {
		shell.Args = argsBetween(0, 0)
	}
	needsSubcommand(c, shells)
}

// completePolicies lets shells complete the first argument of cmd and its subcommands, if that is a policy.
func (a *app) completePolicies(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		a.completePolicies(c)
	}
	if !strings.Contains(cmd.Use, " POLICY") && !(strings.Contains(cmd.Use, " NAME") && cmd.Parent().Name() == "policy") {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		a.timeout = time.Second
		if c, err := a.connect(cmd.Context()); err == nil {
			list, _ := c.Policies(cmd.Context()) // a shell can't show errors
			for _, p := range list.Policies {
				names = append(names, p.Name)
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
