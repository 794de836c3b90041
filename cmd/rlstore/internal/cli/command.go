package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/human"
)

// Trait tells the help, the global flags and the error messages what kind of command this is. Traits are stored as
// cobra annotations.
type Trait = string

// The traits.
const (
	Offline       Trait = "offline"        // it doesn't connect to a cluster
	ReadOnly      Trait = "read-only"      // it changes nothing; implied by RoleRead and RoleTakeOrRead
	ShowsOrSets   Trait = "shows-or-sets"  // without arguments, it changes nothing; with them, it needs RoleAdmin
	PrintsYAML    Trait = "prints-yaml"    // it also accepts --output yaml
	PrintsCSV     Trait = "prints-csv"     // it also accepts --output csv
	RejectsEmpty  Trait = "rejects-empty"  // it rejects flags that are set to ""
	PrintsNothing Trait = "prints-nothing" // it ignores --output
	RejectsTwice  Trait = "rejects-twice"  // it rejects a repeated flag that would replace a string
)

const keyRole = "role"

// Traits returns the annotations for a command with these traits.
func Traits(traits ...Trait) map[string]string {
	annotations := map[string]string{}
	for _, t := range traits {
		annotations[t] = "true"
	}
	return annotations
}

// NeedsRole is like [Traits], for a command that needs a token with this role.
func NeedsRole(role api.Role, traits ...Trait) map[string]string {
	if role == api.RoleRead || role == api.RoleTakeOrRead {
		traits = append(traits, ReadOnly)
	}
	annotations := Traits(traits...)
	annotations[keyRole] = string(role)
	return annotations
}

// neededRole returns the role that this run of a command needs, or "" if that isn't known.
func neededRole(cmd *cobra.Command) api.Role {
	switch {
	case !has(cmd, ShowsOrSets):
		return api.Role(cmd.Annotations[keyRole])
	case onlyReads(cmd):
		return api.RoleRead
	}
	return api.RoleAdmin
}

// has reports whether a command or its group has a trait.
func has(cmd *cobra.Command, t Trait) bool {
	return cmd.Annotations[t] != "" || cmd.HasParent() && has(cmd.Parent(), t)
}

// onlyReads reports whether this run of a command changes nothing.
func onlyReads(cmd *cobra.Command) bool {
	return has(cmd, ReadOnly) || has(cmd, ShowsOrSets) && cmd.Flags().NArg() == 0
}

// ArgsBetween checks the number of arguments. The command's Use must name all of them, the required ones
// first.
func ArgsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least {
			return Usagef("missing %s", describe.And(strings.Fields(cmd.Use)[1+len(args):1+least]))
		}
		if len(args) > most {
			if advice := human.FindLookalike(args[most]); advice != "" {
				return Usagef("unexpected argument %q; %s", args[most], advice)
			}
			return Usagef("unexpected argument %q", args[most])
		}
		return nil
	}
}

// CheckNodeArg checks that the first argument is a valid node id.
func CheckNodeArg(_ *cobra.Command, args []string) error {
	return InvalidUsage(api.CheckNodeID(args[0]))
}

// NewGroup returns a command that only holds subcommands. It is offline if all of them are.
func NewGroup(use, short string, subcommands ...*cobra.Command) *cobra.Command {
	g := &cobra.Command{Use: use, Short: short}
	requireSubcommand(g, subcommands)
	g.AddCommand(subcommands...)
	if !slices.ContainsFunc(subcommands, func(c *cobra.Command) bool { return !has(c, Offline) }) {
		g.Annotations = Traits(Offline)
	}
	return g
}

// requireSubcommand makes it an error to run g itself.
func requireSubcommand(g *cobra.Command, subcommands []*cobra.Command) {
	g.Args = noSuchCommand
	g.RunE = func(*cobra.Command, []string) error {
		var names []string
		for _, c := range subcommands {
			names = append(names, c.Name())
		}
		return Usagef("missing command: %s", describe.Or(names))
	}
}

func init() { cobra.EnableCommandSorting = false } // the most useful commands come first

// hideUnusedFlags hides global flags from a command's help if the command doesn't use them.
func hideUnusedFlags(show func(*cobra.Command) error) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		wrapFlags(cmd) // cobra has added --help by now, and pflag shows an unwrapped Boolean with [=true|false]
		if has(cmd, Offline) {
			cmd.Root().PersistentFlags().VisitAll(func(f *pflag.Flag) {
				f.Hidden = f.Name != "output" || has(cmd, PrintsNothing)
			})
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
				return InvalidUsage(err)
			}
			if err := noSuchCommand(topic, rest); err != nil {
				return err
			}
			topic.InitDefaultHelpFlag()
			return topic.Help()
		},
	}
}
