package policycmd

import (
	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
)

// tagFlag is --tag, which replaces the argument KEY.
type tagFlag struct{ tag string }

func (f *tagFlag) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.tag, "tag", "", "a customer's `tag`, instead of KEY: acme covers {acme} and {acme}k1")
}

// expand returns args with the tag's pattern as KEY, or unchanged if the flag isn't set.
func (f *tagFlag) expand(cmd *cobra.Command, args []string) ([]string, error) {
	flags := cmd.Flags()
	if !flags.Changed("tag") {
		return args, nil
	}
	if len(args) > 1 || flags.Changed("network") || flags.Changed("file") {
		return nil, cli.Usagef("--tag can't be combined with KEY, --network or -f")
	}
	pattern, err := api.TagPattern(f.tag)
	return []string{args[0], pattern}, cli.InvalidUsage(err)
}
