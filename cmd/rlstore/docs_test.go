package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/server"
)

// The pages of the reference.
const (
	httpPage     = "../../docs/http-api.md"
	commandsPage = "../../docs/commands.md"
	metricsPage  = "../../docs/metrics.md"
)

// tableRow holds the cells of a Markdown table row, without surrounding spaces.
type tableRow []string

// code returns the code spans in a cell.
func (r tableRow) code(cell int) []string {
	var out []string
	for i, s := range strings.Split(r[cell], "`") {
		if i%2 == 1 {
			out = append(out, s)
		}
	}
	return out
}

// tableRows returns the body rows of all tables on a page whose first column is named head.
func tableRows(t *testing.T, page, head string) []tableRow {
	t.Helper()
	var rows []tableRow
	first := "" // name of the current table's first column
	for line := range strings.Lines(readFile(t, page)) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "|") {
			first = ""
			continue
		}
		var row tableRow
		for _, cell := range strings.Split(strings.Trim(line, "|"), "|") {
			row = append(row, strings.TrimSpace(cell))
		}
		switch {
		case first == "":
			first = row[0]
		case first == head && !strings.HasPrefix(row[0], "---"):
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		t.Fatalf("%s has no table whose first column is %q", page, head)
	}
	return rows
}

// checkDocumented checks that a page documents everything in have exactly once, and nothing else.
func checkDocumented(t *testing.T, page, what string, have, documented []string) {
	t.Helper()
	for _, name := range have {
		if !slices.Contains(documented, name) {
			t.Errorf("the %s %s is missing from %s", what, name, page)
		}
	}
	for i, name := range documented {
		if !slices.Contains(have, name) {
			t.Errorf("%s has the %s %s, which does not exist", page, what, name)
		}
		if slices.Contains(documented[:i], name) {
			t.Errorf("%s has the %s %s twice", page, what, name)
		}
	}
}

func TestReferenceHasEveryRoute(t *testing.T) {
	var have, documented []string
	for _, r := range api.Routes {
		path := strings.ReplaceAll(r.Path, api.PolicyName, "{name}")
		have = append(have, r.Method+" "+path+" "+r.Name+" "+string(r.Role))
	}
	for _, row := range tableRows(t, httpPage, "route") {
		documented = append(documented, strings.Join(append(row.code(0), row.code(1)[0], row[2]), " "))
	}
	checkDocumented(t, httpPage, "route", have, documented)
}

func TestReferenceHasEveryProblemCode(t *testing.T) {
	var have, documented []string
	for _, c := range api.Codes {
		retryable := "no"
		if c.Retryable {
			retryable = "yes"
		}
		have = append(have, fmt.Sprintf("`%s` %d %s `%s`", c.Code, c.Status, retryable, c.Outcome))
	}
	for _, row := range tableRows(t, httpPage, "code") {
		documented = append(documented, strings.Join(row[:4], " "))
	}
	checkDocumented(t, httpPage, "problem code", have, documented)
}

func TestReferenceHasEverySetting(t *testing.T) {
	var have, documented []string
	defaults := map[string]string{}
	for _, s := range server.Settings {
		have = append(have, fmt.Sprintf("`--%s` `%s` `%s`", s.Name, s.Env(), s.Name))
		defaults["--"+s.Name] = s.Default()
	}
	for _, row := range tableRows(t, commandsPage, "setting") {
		documented = append(documented, strings.Join(row[:3], " "))
		if want := defaults[strings.Trim(row[0], "`")]; want != "" && row[3] != "`"+want+"`" {
			t.Errorf("%s gives %s the default %s, not `%s`", commandsPage, row[0], row[3], want)
		}
	}
	checkDocumented(t, commandsPage, "setting", have, documented)
}

// allCommands returns the root, and every command without subcommands. Of cobra's completion
// commands, which are all alike, it returns only the first.
func allCommands() (root *cobra.Command, leaves []*cobra.Command) {
	a, _, _ := newTestApp(nil)
	root = a.newRoot()
	root.InitDefaultCompletionCmd()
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
	for _, s := range server.Settings {
		settings[s.Name] = true
	}
	rows := map[string]tableRow{}
	var have, documented []string
	for _, row := range tableRows(t, commandsPage, "command") {
		line := strings.Trim(row[0], "`")
		rows[line] = row
		documented = append(documented, line)
	}
	for _, c := range leaves {
		line := strings.TrimSuffix(c.UseLine(), " [flags]")
		have = append(have, line)
		row, ok := rows[line]
		if !ok {
			continue // checkDocumented reports it
		}
		var flags []string
		hasSettings := c.Flags().Lookup("config") != nil // settings have their own table
		c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "help" && (!settings[f.Name] || !hasSettings) {
				flags = append(flags, flagNames(f)...)
			}
		})
		checkDocumented(t, commandsPage, "flag of "+c.CommandPath(), flags, row.code(1))
	}
	checkDocumented(t, commandsPage, "command", have, documented)

}

func TestReferenceHasEveryGlobalFlag(t *testing.T) {
	root, _ := allCommands()
	var global, documented []string
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		global = append(global, flagNames(f)...)
	})
	for _, row := range tableRows(t, commandsPage, "global flag") {
		documented = append(documented, row.code(0)...)
	}
	checkDocumented(t, commandsPage, "global flag", global, documented)
}

// flagNames returns the long name of a flag and its shorthand, if any.
func flagNames(f *pflag.Flag) []string {
	if f.Shorthand == "" {
		return []string{"--" + f.Name}
	}
	return []string{"--" + f.Name, "-" + f.Shorthand}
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

func TestReferenceHasEveryExitCode(t *testing.T) {
	var have, documented []string
	for _, code := range []int{exitOK, exitFailed, exitUsage, exitDenied, exitUnavailable, exitUnknown} {
		have = append(have, fmt.Sprint(code))
	}
	for _, row := range tableRows(t, commandsPage, "exit code") {
		documented = append(documented, row[0])
	}
	checkDocumented(t, commandsPage, "exit code", have, documented)
}
