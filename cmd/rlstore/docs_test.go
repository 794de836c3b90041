package main

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/certs"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/server"
)

// The pages of the reference.
const (
	httpPage     = "../../docs/http-api.md"
	commandsPage = "../../docs/commands.md"
	metricsPage  = "../../docs/metrics.md"
)

// tableRow has the cells of a row, without the spaces around them.
type tableRow []string

// code returns the texts of a cell that are in backquotes.
func (r tableRow) code(cell int) []string {
	var out []string
	for i, s := range strings.Split(r[cell], "`") {
		if i%2 == 1 {
			out = append(out, s)
		}
	}
	return out
}

// tables returns the rows of the tables on a page, without their headers. The first column of
// these tables must be named head.
func tables(t *testing.T, page, head string) []tableRow {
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
		t.Fatalf("%s has no table of a %q", page, head)
	}
	return rows
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// compare reports what is missing from a page, and what only the page has.
func compare(t *testing.T, page, what string, have, documented []string) {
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
	for _, row := range tables(t, httpPage, "route") {
		documented = append(documented, strings.Join(append(row.code(0), row.code(1)[0], row[2]), " "))
	}
	compare(t, httpPage, "route", have, documented)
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
	for _, row := range tables(t, httpPage, "code") {
		documented = append(documented, strings.Join(row[:4], " "))
	}
	compare(t, httpPage, "problem code", have, documented)
}

func TestReferenceHasEverySetting(t *testing.T) {
	var have, documented []string
	defaults := map[string]string{}
	for _, s := range server.Settings {
		have = append(have, fmt.Sprintf("`--%s` `%s` `%s`", s.Name, s.Env(), s.Name))
		defaults["--"+s.Name] = s.Default()
	}
	for _, row := range tables(t, commandsPage, "setting") {
		documented = append(documented, strings.Join(row[:3], " "))
		if want := defaults[strings.Trim(row[0], "`")]; want != "" && row[3] != "`"+want+"`" {
			t.Errorf("%s gives %s the default %s, not `%s`", commandsPage, row[0], row[3], want)
		}
	}
	compare(t, commandsPage, "setting", have, documented)
}

// commands returns the root, and every command without subcommands. Of cobra's completion
// commands, which are all alike, it returns only the first.
func commands() (root *cobra.Command, leaves []*cobra.Command) {
	a := &app{in: strings.NewReader(""), out: io.Discard, err: io.Discard,
		lookup: func(string) (string, bool) { return "", false }}
	root = a.command()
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
	root, leaves := commands()
	settings := map[string]bool{}
	for _, s := range server.Settings {
		settings[s.Name] = true
	}
	rows := map[string]tableRow{}
	var have, documented []string
	for _, row := range tables(t, commandsPage, "command") {
		line := strings.Trim(row[0], "`")
		rows[line] = row
		documented = append(documented, line)
	}
	for _, c := range leaves {
		line := strings.TrimSuffix(c.UseLine(), " [flags]")
		have = append(have, line)
		row, ok := rows[line]
		if !ok {
			continue // compare reports it
		}
		var flags []string
		node := c.Flags().Lookup("config") != nil // then it has all settings, which have their own table
		c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "help" && (!settings[f.Name] || !node) {
				flags = append(flags, "--"+f.Name)
				if f.Shorthand != "" {
					flags = append(flags, "-"+f.Shorthand)
				}
			}
		})
		compare(t, commandsPage, "flag of "+c.CommandPath(), flags, row.code(1))
	}
	compare(t, commandsPage, "command", have, documented)

	var global, globalDocumented []string
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		global = append(global, "--"+f.Name)
		if f.Shorthand != "" {
			global = append(global, "-"+f.Shorthand)
		}
	})
	for _, row := range tables(t, commandsPage, "global flag") {
		globalDocumented = append(globalDocumented, row.code(0)...)
	}
	compare(t, commandsPage, "global flag", global, globalDocumented)
}

// TestEveryCommandHasAnExample checks what the reference promises. The completion commands are cobra's,
// and explain themselves.
func TestEveryCommandHasAnExample(t *testing.T) {
	_, leaves := commands()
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
	for _, row := range tables(t, commandsPage, "exit code") {
		documented = append(documented, row[0])
	}
	compare(t, commandsPage, "exit code", have, documented)
}

// TestReferenceHasEveryMetric asks a node, and also the collectors, because a node doesn't show
// metrics that have no value yet.
func TestReferenceHasEveryMetric(t *testing.T) {
	have := map[string]bool{}
	for _, name := range describedMetrics(t) {
		have[name] = true
	}
	for name, kind := range scrapedMetrics(t) {
		have[name] = true
		for _, row := range tables(t, metricsPage, "metric") {
			if row[0] == "`"+name+"`" && row[1] != kind {
				t.Errorf("%s says that %s is a %s, not a %s", metricsPage, name, row[1], kind)
			}
		}
	}
	var names, documented []string
	for name := range have {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, row := range tables(t, metricsPage, "metric") {
		documented = append(documented, row.code(0)...)
	}
	compare(t, metricsPage, "metric", names, documented)
}

// registrar keeps the collectors that are registered with it.
type registrar struct {
	prometheus.Registerer
	collectors []prometheus.Collector
}

func (r *registrar) MustRegister(cs ...prometheus.Collector) {
	r.collectors = append(r.collectors, cs...)
}

var describedName = regexp.MustCompile(`fqName: "([^"]+)"`)

// describedMetrics returns the names of the metrics of packages limiter, raftnode and certs.
func describedMetrics(t *testing.T) []string {
	var r registrar
	limiter.NewMetrics(&r)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node, err := raftnode.Open(raftnode.Config{
		NodeID: "n1", DataDir: t.TempDir(), RaftAdvertise: l.Addr().String(), HTTPAdvertise: "http://127.0.0.1:1",
		Shards: 1, BootstrapExpect: 1, Listener: l, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		for _, c := range append(r.collectors, node.Metrics(), limiter.New(limiter.Config{}), new(certs.Store)) {
			c.Describe(descs)
		}
	}()
	var names []string
	for d := range descs {
		m := describedName.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("no name in %s", d)
		}
		names = append(names, m[1])
	}
	return names
}

// scrapedMetrics returns the names and types of the rlstore metrics that a node shows after a
// take.
func scrapedMetrics(t *testing.T) map[string]string {
	s := startNode(t)
	call := func(method, path, body string) string {
		req, err := http.NewRequestWithContext(t.Context(), method, s.HTTPURL()+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", api.MediaJSON)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		answer, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode/100 != 2 {
			t.Fatalf("%s %s: %s (%v)\n%s", method, path, res.Status, err, answer)
		}
		return string(answer)
	}
	call("PUT", "/v1/policies/api", `{"limits":[{"rate":1,"per":"1s"}]}`)
	call("POST", "/v1/take", `{"policy":"api","key":"k"}`)
	call("PUT", "/v1/policies/invented", `{"limits":[{"rate":1,"per":"1s"}]}`)
	call("POST", "/v1/take/batch", `{"requests":[{"policy":"invented","key":"invented"},{"policy":"invented2","key":"k"},
		{"limits":[{"name":"invented","rate":1,"per":"1s"}],"key":"k"}]}`)
	call("DELETE", "/v1/policies/invented", "")
	call("PUT", "/v1/policies/api", `{"limits":[{"rate":2,"per":"1s"}]}`) // waits until the node has dealt with the deletion
	page := call("GET", "/metrics", "")
	if strings.Contains(page, "invented") {
		t.Errorf("callers can add series:\n%s", page)
	}
	t.Run("names follow the conventions", func(t *testing.T) { promtool(t, page, "check", "metrics") })
	types := map[string]string{}
	for line := range strings.Lines(page) {
		if f := strings.Fields(line); len(f) == 4 && f[1] == "TYPE" && strings.HasPrefix(f[2], "rlstore_") {
			types[f[2]] = f[3]
		}
	}
	return types
}
