package cli

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"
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

// Confirmation is the --yes flag of destructive commands.
type Confirmation struct{ Yes bool }

// Register adds the flag to cmd.
func (c *Confirmation) Register(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&c.Yes, "yes", "y", false, "don't ask for confirmation")
}

// Confirm says what will happen and asks whether to go on. Without a terminal, nobody could
// answer, so it fails unless --yes is given.
func (a *App) Confirm(c *Confirmation, what string) error {
	if c.Yes {
		return nil
	}
	fmt.Fprintln(a.Stderr, what)
	if !a.CanAsk() {
		return Usagef("not a terminal, so nothing was changed; add --yes to confirm")
	}
	fmt.Fprint(a.Stderr, "Continue? [y/N] ")
	answer, _ := bufio.NewReader(a.Stdin).ReadString('\n')
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("canceled; nothing was changed")
}

// CanAsk reports whether a user can see a question and answer it.
func (a *App) CanAsk() bool { return IsTerminal(a.Stdin) && IsTerminal(a.Stderr) }

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
