package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/util/nearest"
	"github.com/rlstore/rlstore/server/config"
)

// noSuchCommand reports the first argument as an unknown command, and suggests others.
func noSuchCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if args[0] == "undrain" { // the nearest command does the opposite
		return Usagef("unknown command %q; to undo a drain, restart the node", args[0])
	}
	near := cmd.SuggestionsFor(args[0]) // by prefix or SuggestFor; typos are tried last
	if len(near) == 0 {
		if other := findInOtherGroups(cmd, args[0]); other != "" {
			return Usagef("unknown command %q; did you mean %q?", args[0], other)
		}
		cmd.SuggestionsMinimumDistance = min(2, len(args[0])/2)
		near = cmd.SuggestionsFor(args[0])
	}
	if len(near) == 0 {
		return Usagef("unknown command %q", args[0])
	}
	for i, name := range near {
		near[i] = fmt.Sprintf("%q", cmd.CommandPath()+" "+name)
	}
	return Usagef("unknown command %q; did you mean %s?", args[0], describe.Or(near))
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

// flagError turns a flag parsing error into a usage error. If the flag follows an unknown command, it reports
// the command instead.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return noSuchCommand(cmd, args)
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return unknownFlag(cmd, unknown)
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return invalidValue("--"+invalid.GetFlag().Name, invalid.GetValue(), invalid.GetFlag(), invalid.Unwrap())
	}
	return InvalidUsage(err)
}

// flagSynonyms maps the flags of other programs, such as etcdctl and curl, to ours.
var flagSynonyms = map[string]string{
	"cacert": "tls-ca", "cert": "tls-cert", "token": "token-file", "force": "yes",
	"host": "endpoints", "server": "endpoints", "url": "endpoints", "format": "output", "json": "output",
}

// limitFlags are what users of other rate limiters try to give a take.
var limitFlags = []string{"limit", "limits", "rate", "per", "burst", "duration", "window"}

// unknownFlag reports an unknown flag, and suggests what the user may have meant.
func unknownFlag(cmd *cobra.Command, err *pflag.NotExistError) error {
	dashes, name := "--", err.GetSpecifiedName()
	if letters := err.GetSpecifiedShortnames(); letters != "" {
		dashes, name = "-", letters
	}
	if _, err := strconv.Atoi(name); err == nil {
		return Usagef("invalid argument %s%s; numbers can't be negative, and a key that starts with a dash "+
			"must come after --", dashes, name)
	}
	if cmd.Name() == "take" && slices.Contains(limitFlags, name) {
		return Usagef("unknown flag %s%s; a take has the limits of its policy. Create one with: "+
			"echo '{name: my-first-policy, limits: [{rate: 100, per: 1m}]}' | rlstore policy apply -f -", dashes, name)
	}
	var known []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			known = append(known, f.Name)
		}
	})
	if meant := nearest.Word(cmp.Or(flagSynonyms[name], name), known); meant != "" {
		return Usagef("unknown flag %s%s; did you mean --%s?", dashes, name, meant)
	}
	isArgument := func(word string) bool { return strings.Trim(word, "[]") == strings.ToUpper(name) } // such as [COST]
	if slices.ContainsFunc(strings.Fields(cmd.Use), isArgument) {
		return Usagef("unknown flag %s%s; write '%s'", dashes, name, strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	}
	return Usagef("unknown flag %s%s", dashes, name)
}

// warnAboutTypos warns about environment variables that look like misspellings of ours. It ignores other unknown
// RLSTORE_ variables, because Kubernetes sets some for a service named rlstore.
func (a *App) warnAboutTypos(root *cobra.Command) {
	known := append(config.SettingNames(), "token", "config", "standalone", "caller-token-file", "only-endpoints",
		"fail-open", "address-file")
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) { known = append(known, f.Name) })
	hasEndpoints := a.Getenv("RLSTORE_ENDPOINTS") != "" || root.PersistentFlags().Changed("endpoints")
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		rest, ours := strings.CutPrefix(name, "RLSTORE_")
		meant := nearest.Word(strings.ReplaceAll(rest, "_", "-"), known)
		if !hasEndpoints && (rest == "ADDR" || rest == "URL") { // otherwise, they may be meant for an application
			meant = "endpoints"
		}
		if ours && meant != "" && config.EnvName(meant) != name {
			fmt.Fprintf(a.Stderr, "warning: ignoring %s; did you mean %s?\n", name, config.EnvName(meant))
		}
	}
}

// invalidValue returns the error for a value that f doesn't accept. source names the flag or environment
// variable that the value came from.
func invalidValue(source, value string, f *pflag.Flag, err error) error {
	// For these types, pflag's errors mention Go functions, which mean nothing to users.
	wanted := map[string]string{
		"bool": "true or false", "duration": "a duration such as 5s or 72h",
		"int": "a whole number", "int64": "a whole number", "uint64": "a whole number",
	}
	if want := wanted[f.Value.Type()]; want != "" {
		return Usagef("invalid %s %q; %s", source, value, human.Advice(err, "use "+want))
	}
	return Usagef("invalid %s %q: %s", source, value, ErrorText(err))
}
