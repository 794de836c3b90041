package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/rlstore/rlstore/internal/util/safetext"
)

// Print writes v as a JSON object, or calls table, depending on --output.
func (a *App) Print(v any, table func(w io.Writer)) error {
	if a.WantsJSON() {
		enc := json.NewEncoder(safetext.Writer{To: a.Stdout})
		enc.SetEscapeHTML(false)
		return enc.Encode(v)
	}
	return WriteTable(a.Stdout, table)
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
	aligned := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	table(safetext.Writer{To: aligned})
	return aligned.Flush()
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
