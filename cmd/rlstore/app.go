package main

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
)

// app is one run of the program.
type app struct {
	in       io.Reader
	out, err io.Writer // results; everything else
	lookup   func(string) (string, bool)
	environ  []string       // as NAME=VALUE
	cache    string         // directory for files that we can lose; "" is none
	nodes    []string       // that responded to connect
	client   *client.Client // from connect, or nil

	globals
}

// run executes one command line and returns the exit code.
func (a *app) run(args []string) int {
	root := a.command()
	root.SetArgs(args)
	cmd, err := root.ExecuteC()
	if a.client != nil {
		a.client.Close()
	}
	if err != nil && !errors.Is(err, errDenied) && !errors.Is(err, errReported) {
		a.printError(cmd, err)
	}
	return exitCode(err)
}

func (a *app) command() *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "rlstore",
		Short: "A replicated store for rate limits",
		Long: `rlstore keeps exact rate limits that many servers share. It stores each count on several nodes, so
none is lost if a machine fails.

To try it, run 'rlstore dev'.

Exit codes: 0 done or allowed, 10 denied, 11 unavailable (nothing was applied), 12 outcome
unknown, 2 wrong usage, 1 any other error. Results go to stdout, and messages to stderr. The
global flags can also be set in the environment, such as RLSTORE_ENDPOINTS for --endpoints.`,
		SilenceErrors: true, // run prints them
		SilenceUsage:  true,
		Args:          noSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if version {
				return runVersion(a)
			}
			return cmd.Help()
		},
	}
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.Flags().BoolVar(&version, "version", false, "print the version")
	a.globals.register(root.PersistentFlags())
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.warnOfTypos(root)
		return a.globals.complete(cmd, a.lookup)
	}
	root.SetFlagErrorFunc(flagError)
	section := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	section("Run nodes:", newDev(a), newServe(a), newRatelimit(a), group("config", "Show the configuration of a node", newConfigPrint(a)))
	section("Use limits:",
		newTake(a), newPeek(a), newExplain(a), newRefund(a), newReset(a),
		group("policy", "Show and change policies",
			newPolicyList(a), newPolicyGet(a), newPolicyApply(a), newPolicyDiff(a), newPolicyDelete(a), newPolicyLint(a),
			newPolicyHistory(a), newPolicyRevert(a),
			group("override", "Give keys their own limits",
				newOverrideSet(a), newOverrideList(a), newOverrideRemove(a))))
	section("See what is happening:", newClusterStatus(a), newTop(a), newDenials(a), newWatch(a), newBench(a))
	section("Manage a cluster:",
		group("cluster", "Show and change nodes and leaders",
			newClusterStatus(a), newClusterApprove(a), newClusterJoin(a), newClusterRemove(a), newClusterReplace(a),
			newClusterTransfer(a), newClusterEnforcement(a), newClusterSet(a), newClusterFinalize(a)),
		group("node", "Manage a single node", newNodeHealth(a), newNodeDrain(a)),
		group("snapshot", "Back up and restore policies and buckets", newSnapshotSave(a), newSnapshotInspect(a), newSnapshotRestore(a)),
		newRecover(a))
	section("Control access:",
		group("token", "Manage access tokens", newTokenCreate(a), newTokenList(a), newTokenRevoke(a)),
		group("auth", "Manage whether requests need an access token", newAuthEnable(a), newAuthDisable(a), newAuthStatus(a)),
		group("cert", "Create certificates for a cluster", newCertCA(a), newCertNode(a)))
	root.AddCommand(newVersion(a))
	root.SetHelpCommand(newHelp())
	root.SetUsageFunc(usage(root.UsageFunc()))
	addCompletion(root)
	a.completePolicies(root)
	return root
}

// group returns a command that only has subcommands.
func group(use, short string, subcommands ...*cobra.Command) *cobra.Command {
	g := &cobra.Command{Use: use, Short: short}
	needsSubcommand(g, subcommands)
	g.AddCommand(subcommands...)
	if !slices.ContainsFunc(subcommands, func(c *cobra.Command) bool { return annotation(c, keyOffline) == "" }) {
		g.Annotations = offline
	}
	return g
}

// needsSubcommand makes it an error to run g itself.
func needsSubcommand(g *cobra.Command, subcommands []*cobra.Command) {
	g.Args = noSuchCommand
	g.RunE = func(*cobra.Command, []string) error {
		var names []string
		for _, c := range subcommands {
			names = append(names, c.Name())
		}
		return usagef("missing command: %s", strings.Join(names, ", "))
	}
}

// argsBetween checks the number of arguments. The command's Use must name all of them, the required ones
// first.
func argsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least {
			return usagef("missing %s", describe.And(strings.Fields(cmd.Use)[1+len(args):1+least]))
		}
		if len(args) > most {
			return usagef("unexpected argument %q", args[most])
		}
		return nil
	}
}

// flagsSet returns the flags that were set, by name.
func flagsSet(flags *pflag.FlagSet) map[string]string {
	set := map[string]string{}
	flags.Visit(func(f *pflag.Flag) { set[f.Name] = f.Value.String() })
	return set
}
