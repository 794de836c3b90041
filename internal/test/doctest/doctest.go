// Package doctest checks that the HTTP reference, openapi.yaml, the metrics page, the alerts, the container image
// and the examples for Redis clients and Caddy match the program. Checks that need the command tree are in cmd/rlstore,
// and share these helpers.
package doctest

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Rewrite makes tests update the pages instead of failing.
var Rewrite = flag.Bool("rewrite-pages", false, "write the answers and the output of commands into the pages")

// Row holds the cells of a Markdown table row, without surrounding spaces.
type Row []string

// Code returns the code spans in a cell.
func (r Row) Code(cell int) []string {
	var out []string
	for i, s := range strings.Split(r[cell], "`") {
		if i%2 == 1 {
			out = append(out, s)
		}
	}
	return out
}

// TableRows returns the body rows of all tables on a page whose first column is named head, ignoring case.
func TableRows(t *testing.T, page, head string) []Row {
	t.Helper()
	var rows []Row
	first := "" // name of the current table's first column
	for line := range strings.Lines(testutil.ReadFile(t, page)) {
		line = strings.TrimSpace(line)
		if !strings.HasPrefix(line, "|") {
			first = ""
			continue
		}
		var row Row
		for _, cell := range strings.Split(strings.Trim(line, "|"), "|") {
			row = append(row, strings.TrimSpace(cell))
		}
		switch {
		case first == "":
			first = row[0]
		case strings.EqualFold(first, head) && !strings.HasPrefix(row[0], "---"):
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		t.Fatalf("%s has no table whose first column is %q", page, head)
	}
	return rows
}

// CheckDocumented checks that a page documents everything in have exactly once, and nothing else.
func CheckDocumented(t *testing.T, page, what string, have, documented []string) {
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

// WrapJSON breaks a line of JSON after commas that are not inside strings.
func WrapJSON(body []byte) string {
	const width = 100
	var out, line strings.Builder
	inString, last := false, 0
	for i, c := range body {
		switch {
		case c == '"' && (i == 0 || body[i-1] != '\\'):
			inString = !inString
		case c == ',' && !inString || i == len(body)-1:
			part := string(body[last : i+1])
			if line.Len() > 0 && line.Len()+len(part) > width {
				out.WriteString(line.String() + "\n")
				line.Reset()
				line.WriteByte(' ')
			}
			line.WriteString(part)
			last = i + 1
		}
	}
	if last < len(body) {
		line.Write(body[last:])
	}
	return out.String() + line.String()
}
