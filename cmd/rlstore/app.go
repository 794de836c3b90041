package main

import (
	"errors"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
)

// app is one run of the program.
type app struct {
	globals

	stdin     io.Reader
	stdout    io.Writer // for results
	stderr    io.Writer // for everything else
	lookupEnv func(string) (string, bool)
	cacheDir  string // if empty, addresses are not cached

	// Set by connect.
	nodes  []string // base URLs of the nodes that responded
	client *client.Client
}

// run executes one command line and returns the exit code.
func (a *app) run(args []string) int {
	root := a.newRoot()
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

func (a *app) newRoot() *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "rlstore",
		Short: "A replicated store for rate limits",
		Long: `rlstore keeps exact rate limits that many servers share. It stores each count on several nodes, so
none is lost if a machine fails.

To try it, run 'rlstore dev'.

Exit codes: 0 done or allowed, 10 denied, 11 unavailable (nothing was applied), 12 outcome
unknown, 2 invalid usage, 1 any other error. Results go to stdout, and messages to stderr. The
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
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	root.Flags().BoolVar(&version, "version", false, "print the version")
	a.globals.register(root.PersistentFlags())
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		return a.globals.complete(cmd, a.lookupEnv)
	}
	root.SetFlagErrorFunc(flagError)
	section := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	section("Run nodes:",
		newDev(a), newServe(a), newRatelimit(a), newGroup("config", "Show a node's configuration", newConfigPrint(a)))
	section("Use limits:",
		newTake(a), newPeek(a), newExplain(a), newRefund(a), newReset(a),
		newGroup("policy", "Show and change policies",
			newPolicyList(a), newPolicyGet(a), newPolicyApply(a), newPolicyDiff(a), newPolicyDelete(a), newPolicyLint(a),
			newPolicyHistory(a), newPolicyRevert(a),
			newGroup("override", "Give keys their own limits",
				newOverrideSet(a), newOverrideList(a), newOverrideRemove(a))))
	section("See what is happening:", newClusterStatus(a), newTop(a), newDenials(a), newWatch(a), newBench(a))
	section("Manage a cluster:",
		newGroup("cluster", "Show and change nodes and leaders",
			newClusterStatus(a), newClusterApprove(a), newClusterJoin(a), newClusterRemove(a), newClusterReplace(a),
			newClusterTransfer(a), newClusterEnforcement(a), newClusterSet(a), newClusterFinalize(a)),
		newGroup("node", "Manage a single node", newNodeHealth(a), newNodeDrain(a)),
		newGroup("snapshot", "Back up and restore policies and buckets",
			newSnapshotSave(a), newSnapshotInspect(a), newSnapshotRestore(a)),
		newRecover(a))
	section("Control access:",
		newGroup("token", "Manage access tokens", newTokenCreate(a), newTokenList(a), newTokenRevoke(a)),
		newGroup("auth", "Control whether requests need an access token", newAuthEnable(a), newAuthDisable(a), newAuthStatus(a)),
		newGroup("cert", "Create certificates for a cluster", newCertCA(a), newCertNode(a)))
	root.AddCommand(newVersion(a))
	root.SetHelpCommand(newHelp())
	root.SetUsageFunc(hideUnusedFlags(root.UsageFunc()))
	addCompletion(root)
	a.completePolicies(root)
	return root
}

// newGroup returns a command that only holds subcommands. It is offline if all of them are.
func newGroup(use, short string, subcommands ...*cobra.Command) *cobra.Command {
	g := &cobra.Command{Use: use, Short: short}
	requireSubcommand(g, subcommands)
	g.AddCommand(subcommands...)
	if !slices.ContainsFunc(subcommands, func(c *cobra.Command) bool { return !isOffline(c) }) {
		g.Annotations = offline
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
		return usagef("missing command: %s", describe.Or(names))
	}
}

func (a *app) getenv(name string) string {
	value, _ := a.lookupEnv(name)
	return value
}
