package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"
)

// Print writes v as a JSON object, or calls table, depending on --output.
func (a *App) Print(v any, table func(w io.Writer)) error {
	if a.WantsJSON() {
		enc := json.NewEncoder(a.Stdout)
		enc.SetEscapeHTML(false)
		return enc.Encode(v)
	}
	return WriteTable(a.Stdout, table)
}

// WriteTable calls table, and aligns the rows that it writes.
func WriteTable(w io.Writer, table func(w io.Writer)) error {
	aligned := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	table(aligned)
	return aligned.Flush()
}

// WriteRow writes one line of a table.
func WriteRow(w io.Writer, cells ...any) {
	for i, c := range cells {
		if i > 0 {
			fmt.Fprint(w, "\t")
		}
		fmt.Fprint(w, c)
	}
	fmt.Fprintln(w)
}
