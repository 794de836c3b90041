package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/describe"
	"github.com/rlstore/rlstore/internal/nearest"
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

// noSuchCommand reports the first argument as an unknown command, and suggests others.
func noSuchCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if args[0] == "undrain" { // the nearest command does the opposite
		return usagef("unknown command %q; to undo a drain, restart the node", args[0])
	}
	near := cmd.SuggestionsFor(args[0]) // without typos
	if len(near) == 0 {
		if other := findInOtherGroups(cmd, args[0]); other != "" {
			return usagef("unknown command %q; did you mean %q?", args[0], other)
		}
		cmd.SuggestionsMinimumDistance = min(2, len(args[0])/2)
		near = cmd.SuggestionsFor(args[0])
	}
	if len(near) == 0 {
		return usagef("unknown command %q", args[0])
	}
	for i, name := range near {
		near[i] = fmt.Sprintf("%q", cmd.CommandPath()+" "+name)
	}
	return usagef("unknown command %q; did you mean %s?", args[0], strings.Join(near, " or "))
}

// findInOtherGroups searches all groups for a command with this name, or with a matching SuggestFor such as
// "rlstore node list". It returns the shortest path, or "".
func findInOtherGroups(group *cobra.Command, name string) (best string) {
	typed := group.CommandPath() + " " + name
	var search func(*cobra.Command)
	search = func(c *cobra.Command) {
		path := c.CommandPath()
		if (c.Name() == name || slices.Contains(c.SuggestFor, typed)) && (best == "" || len(path) < len(best)) {
			best = path
		}
		for _, child := range c.Commands() {
			search(child)
		}
	}
	search(group.Root())
	return best
}

// flagError turns an error about flags into a usage error. No flag starts with a digit, so "-1"
// is a wrong COST if the command has one. A flag after an unknown command is unknown, too, so the
// error is about the command.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return noSuchCommand(cmd, args)
	}
	var unknown *pflag.NotExistError
	if errors.As(err, &unknown) {
		return unknownFlag(cmd, unknown)
	}
	var invalid *pflag.InvalidValueError
	if errors.As(err, &invalid) {
		return invalidValue("--"+invalid.GetFlag().Name, invalid.GetValue(), invalid.GetFlag(), err)
	}
	return &usageError{err}
}

// flagSynonyms has names that other programs use for our flags.
var flagSynonyms = map[string]string{
	"host": "endpoints", "server": "endpoints", "url": "endpoints", "json": "output", "format": "output",
	"port": "http-port", "token": "token-file", "force": "yes",
}

func unknownFlag(cmd *cobra.Command, err *pflag.NotExistError) error {
	if s := err.GetSpecifiedShortnames(); s != "" {
		if strings.Contains(cmd.Use, "COST") && s[0] >= '0' && s[0] <= '9' {
			_, err := parseCost("-" + s)
			return err
		}
		return usagef("unknown flag -%s", err.GetSpecifiedName())
	}
	name := err.GetSpecifiedName()
	if slices.Contains(strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(cmd.Use)), strings.ToUpper(name)) {
		return usagef("unknown flag --%s; write '%s'", name, strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	}
	if name == "dry-run" && cmd.Name() == "apply" {
		return usagef(`unknown flag --dry-run; did you mean "rlstore policy diff"?`)
	}
	var known []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { known = append(known, f.Name) })
	meant := flagSynonyms[name]
	if !slices.Contains(known, meant) {
		meant = nearest.Word(name, known)
	}
	if meant != "" {
		return usagef("unknown flag --%s; did you mean --%s?", name, meant)
	}
	return usagef("unknown flag --%s", name)
}

// invalidValue returns the error for a value that f doesn't accept. source is the flag or the
// variable that has the value.
func invalidValue(source, value string, f *pflag.Flag, err error) error {
	// The errors of these types name functions of Go.
	wanted := map[string]string{
		"bool": "true or false", "duration": "a duration such as 5s or 72h",
		"int": "a whole number", "int64": "a whole number", "uint64": "a whole number",
	}
	if want := wanted[f.Value.Type()]; want != "" {
		return usagef("invalid %s %q; use %s", source, value, want)
	}
	return &usageError{err}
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
