package main

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() { cobra.EnableCommandSorting = false } // the most useful commands come first

// hideUnusedFlags hides global flags from a command's help if the command doesn't use them.
func hideUnusedFlags(show func(*cobra.Command) error) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		if isOffline(cmd) {
			cmd.Root().PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = f.Name != "output" || cmd.Name() == "serve" })
		}
		return show(cmd)
	}
}

// newHelp returns a help command like cobra's, except that an unknown command is an error.
func newHelp() *cobra.Command {
	return &cobra.Command{
		Use:   "help [command]",
		Short: "Show help for a command",
		// Help must work even if an environment variable is invalid.
		PersistentPreRunE: func(*cobra.Command, []string) error { return nil },
		RunE: func(cmd *cobra.Command, args []string) error {
			topic, rest, err := cmd.Root().Find(args)
			if err != nil {
				return &usageError{err}
			}
			if err := noSuchCommand(topic, rest); err != nil {
				return err
			}
			topic.InitDefaultHelpFlag()
			return topic.Help()
		},
	}
}
