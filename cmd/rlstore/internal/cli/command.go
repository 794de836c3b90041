package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
)

// Annotations tell the help and the error messages what kind of command this is.
const (
	keyRole    = "role"
	keyOffline = "offline"
	keyReads   = "reads"
)

// Offline marks a command that doesn't connect to a cluster.
var Offline = map[string]string{keyOffline: "true"}

// Needs marks a command that needs a token with this role.
func Needs(role api.Role) map[string]string { return map[string]string{keyRole: string(role)} }

// AdminReads marks a command that needs the admin role, but changes nothing.
var AdminReads = map[string]string{keyRole: string(api.RoleAdmin), keyReads: "true"}

// onlyReads reports whether a command changes nothing.
func onlyReads(cmd *cobra.Command) bool {
	role := api.Role(cmd.Annotations[keyRole])
	return role == api.RoleRead || role == api.RoleTakeOrRead || cmd.Annotations[keyReads] != ""
}

// isOffline reports whether a command or its group is marked as offline.
func isOffline(cmd *cobra.Command) bool {
	return cmd.Annotations[keyOffline] != "" || cmd.HasParent() && isOffline(cmd.Parent())
}

// ArgsBetween checks the number of arguments. The command's Use must name all of them, the required ones
// first.
func ArgsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least {
			return Usagef("missing %s", describe.And(strings.Fields(cmd.Use)[1+len(args):1+least]))
		}
		if len(args) > most {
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
	if !slices.ContainsFunc(subcommands, func(c *cobra.Command) bool { return !isOffline(c) }) {
		g.Annotations = Offline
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
		if isOffline(cmd) {
			cmd.Root().PersistentFlags().VisitAll(func(f *pflag.Flag) {
				f.Hidden = f.Name != "output" || cmd.Name() == "serve"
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
