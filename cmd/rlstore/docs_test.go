package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/doctest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
)

const commandsPage = "../../docs/commands.md"

func TestReferenceHasEverySetting(t *testing.T) {
	var have, documented []string
	root, _ := allCommands()
	serve, _, err := root.Find([]string{"serve"})
	testutil.Must(t, err)
	defaults := map[string]string{}
	for _, s := range config.Settings {
		flag := flagSyntax(serve.Flag(s.Name))
		have = append(have, fmt.Sprintf("`%s` `%s` `%s`", flag, config.EnvName(s.Name), s.Name))
		defaults[flag] = strings.Trim(fmt.Sprint(s.Value()), "[]")
	}
	for _, row := range doctest.TableRows(t, commandsPage, "setting") {
		documented = append(documented, strings.Join(row[:3], " "))
		if want := defaults[strings.Trim(row[0], "`")]; want != "" && row[3] != "`"+want+"`" {
			t.Errorf("%s gives %s the default %s, not `%s`", commandsPage, row[0], row[3], want)
		}
	}
	doctest.CheckDocumented(t, commandsPage, "setting", have, documented)
}

// allCommands returns the root, and every command without subcommands. Of cobra's completion
// commands, which are all alike, it returns only the first.
func allCommands() (root *cobra.Command, leaves []*cobra.Command) {
	a, _, _ := newTestApp(nil)
	root = newRoot(a)
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		children := c.Commands()
		if c.Name() == "completion" {
			children = children[:1]
		}
		if len(children) == 0 {
			leaves = append(leaves, c)
		}
		for _, child := range children {
			walk(child)
		}
	}
	walk(root)
	return root, leaves
}

func TestReferenceHasEveryCommandAndFlag(t *testing.T) {
	_, leaves := allCommands()
	settings := map[string]bool{}
	for _, s := range config.Settings {
		settings[s.Name] = true
	}
	rows := map[string]doctest.Row{}
	var have, documented []string
	for _, row := range doctest.TableRows(t, commandsPage, "command") {
		line := strings.Trim(row[0], "`")
		rows[line] = row
		documented = append(documented, line)
	}
	for _, c := range leaves {
		line := strings.TrimSuffix(c.UseLine(), " [flags]")
		have = append(have, line)
		row, ok := rows[line]
		if !ok {
			continue // doctest.CheckDocumented reports it
		}
		var flags []string
		hasSettings := c.Flags().Lookup("node-id") != nil // a node's settings have their own table
		c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "help" && !f.Hidden && (!settings[f.Name] || !hasSettings) {
				flags = append(flags, flagSyntax(f))
			}
		})
		listed := row.Code(2)
		if c.Name() == "bench" { // its flags have their own table
			listed = flagsInTable(t, "Benchmark flag")
		}
		doctest.CheckDocumented(t, commandsPage, "flag of "+c.CommandPath(), flags, listed)
	}
	doctest.CheckDocumented(t, commandsPage, "command", have, documented)
}

func TestReferenceHasEveryGlobalFlag(t *testing.T) {
	root, _ := allCommands()
	var global []string
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		global = append(global, flagSyntax(f))
	})
	doctest.CheckDocumented(t, commandsPage, "global flag", global, flagsInTable(t, "global flag"))
}

// flagsInTable returns the flags in the first column of the table that begins with head.
func flagsInTable(t *testing.T, head string) (flags []string) {
	for _, row := range doctest.TableRows(t, commandsPage, head) {
		flags = append(flags, row.Code(0)...)
	}
	return flags
}

// flagSyntax returns a flag as the help shows it, but with its value in capitals: "-f, --file FILE".
func flagSyntax(f *pflag.Flag) string {
	value, _ := pflag.UnquoteUsage(f)
	syntax := strings.TrimSpace("--" + f.Name + " " + strings.ToUpper(value))
	if f.Shorthand != "" {
		return "-" + f.Shorthand + ", " + syntax
	}
	return syntax
}

// The completion commands are exempt, because their help comes from cobra.
func TestEveryCommandHasAnExample(t *testing.T) {
	_, leaves := allCommands()
	for _, c := range leaves {
		if c.Parent().Name() != "completion" && c.Example == "" {
			t.Errorf("the help of %s has no example", c.CommandPath())
		}
	}
}

func TestTheHelpShowsBooleanFlagsWithoutAValue(t *testing.T) {
	root, leaves := allCommands()
	for _, c := range append(leaves, root) {
		c.InitDefaultHelpFlag()
		c.InitDefaultVersionFlag()
		if usage := c.UsageString(); !strings.Contains(usage, "--help ") || strings.Contains(usage, "true|false") {
			t.Errorf("the help of %s is:\n%s", c.CommandPath(), usage)
		}
	}
}

func TestReferenceHasEveryExitCode(t *testing.T) {
	var have, documented []string
	for _, code := range []int{
		cli.ExitOK, cli.ExitFailed, cli.ExitUsage, cli.ExitDenied, cli.ExitUnavailable, cli.ExitUnknown,
		cli.ExitDuplicate,
	} {
		have = append(have, fmt.Sprint(code))
	}
	for _, row := range doctest.TableRows(t, commandsPage, "exit code") {
		documented = append(documented, row[0])
	}
	doctest.CheckDocumented(t, commandsPage, "exit code", have, documented)
}
