package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/rlstore/rlstore/internal/util/safetext"
)

// Print writes v as a JSON object, or calls table, depending on --output.
func (a *App) Print(v any, table func(w io.Writer)) error {
	if a.WantsJSON() {
		return newEncoder(a.Stdout).Encode(v)
	}
	return WriteTable(a.Stdout, table)
}

func newEncoder(w io.Writer) *json.Encoder {
	enc := json.NewEncoder(safetext.Writer{To: w})
	enc.SetEscapeHTML(false)
	return enc
}

// PrintLong is like [App.Print] for a result that is too large to encode in memory. v has an empty list for each field
// in lists, in alphabetical order, and the items replace it.
func PrintLong[T any](a *App, v any, lists map[string]iter.Seq[T], table func(w io.Writer)) error {
	if !a.WantsJSON() {
		return a.Print(v, table)
	}
	var text bytes.Buffer
	enc, out := newEncoder(&text), bufio.NewWriter(a.Stdout)
	if err := enc.Encode(v); err != nil {
		return err
	}
	rest := text.String()
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		field := `"` + name + `":[]`
		end := strings.LastIndex(rest, field) + len(field) - 1
		out.WriteString(rest[:end])
		rest = rest[end:]
		separator := ""
		for item := range lists[name] {
			text.Reset()
			if err := enc.Encode(item); err != nil {
				return err
			}
			out.WriteString(separator + strings.TrimSuffix(text.String(), "\n"))
			separator = ","
		}
	}
	out.WriteString(rest)
	return out.Flush() // it returns the first error of any write
}

// PrintText is like [App.Print] for a result in words. If the command has hit nothing, the JSON doesn't show that, so
// the words then go to stderr.
func (a *App) PrintText(v any, text string, hitNothing bool) error {
	if hitNothing && a.WantsJSON() {
		fmt.Fprintln(a.Stderr, "warning:", text)
	}
	return a.Print(v, func(w io.Writer) { fmt.Fprintln(w, text) })
}

// WriteTable calls table, and aligns the rows that it writes. It escapes characters that would garble them.
func WriteTable(w io.Writer, table func(w io.Writer)) error {
	out := bufio.NewWriter(w) // tabwriter writes each cell separately
	aligned := &blockWriter{Writer: tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)}
	table(safetext.Writer{To: aligned})
	return cmp.Or(aligned.Flush(), out.Flush())
}

// blockRows is the most rows that are aligned together, because tabwriter keeps them all in memory.
const blockRows = 10_000

type blockWriter struct {
	*tabwriter.Writer
	rows int
}

func (w *blockWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	if err != nil || !bytes.HasSuffix(p, []byte("\n")) {
		return n, err
	}
	if w.rows++; w.rows%blockRows == 0 {
		err = w.Flush()
	}
	return n, err
}

// WriteRow writes one line of a table.
func WriteRow(w io.Writer, cells ...any) {
	for i, c := range cells {
		if i > 0 {
			fmt.Fprint(w, "\t")
		}
		fmt.Fprint(w, safetext.Line(fmt.Sprint(c)))
	}
	fmt.Fprintln(w)
}
