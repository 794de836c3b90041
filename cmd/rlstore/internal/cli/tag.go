package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

// AcceptTag adds the flag --tag to a complete command, in place of its second argument, KEY. The tag acme becomes the
// key {acme}, followed by suffix.
func AcceptTag(cmd *cobra.Command, suffix string) *cobra.Command {
	var tag string
	cmd.Flags().StringVar(&tag, "tag", "", "a customer's `tag`, instead of KEY: acme means {acme}"+suffix)
	withKey := func(args []string) []string {
		if !cmd.Flags().Changed("tag") || len(args) == 0 {
			return args
		}
		return slices.Insert(slices.Clone(args), 1, "{"+tag+"}"+suffix)
	}
	checkArgs, preRun, run := cmd.Args, cmd.PreRunE, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("tag") {
			return checkArgs(cmd, args)
		}
		hasKey := checkArgs(cmd, args) == nil && checkArgs(cmd, withKey(args)) != nil
		if hasKey || slices.ContainsFunc([]string{"network", "file", "secret"}, cmd.Flags().Changed) {
			return Usagef("--tag can't be combined with KEY, --network, --secret or -f")
		}
		if err := api.CheckTag(tag); err != nil {
			return InvalidUsage(err)
		}
		return checkArgs(cmd, withKey(args))
	}
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error { return preRun(cmd, withKey(args)) }
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, withKey(args)) }
	return cmd
}
