package cli

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/rlstore/rlstore/internal/util/safetext"
)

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

// ConfirmOrWarn is like Confirm for a command that scripts have always run without --yes. So without a terminal, or with
// --yes, it only warns.
func (a *App) ConfirmOrWarn(c *Confirmation, what string) error {
	if c.Yes || !a.CanAsk() {
		fmt.Fprintln(a.Stderr, "warning:", what)
		return nil
	}
	return a.Confirm(c, what)
}

// AskDespiteInput lets a command that has read all of its standard input take answers from the terminal, if there is one.
func (a *App) AskDespiteInput() {
	if !IsTerminal(a.Stderr) {
		return
	}
	tty, err := os.Open("/dev/tty") // it stays open until the command exits
	if err == nil {
		a.Stdin = tty
	}
}

// CanAsk reports whether a user can see a question and answer it.
func (a *App) CanAsk() bool { return IsTerminal(a.Stdin) && IsTerminal(a.Stderr) }

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool { return term.IsTerminal(Descriptor(stream)) }

// Descriptor returns the file descriptor of a reader or writer, or -1 if it is not a file.
func Descriptor(stream any) int {
	if w, ok := stream.(safetext.Writer); ok {
		stream = w.To
	}
	if f, ok := stream.(*os.File); ok {
		return int(f.Fd())
	}
	return -1
}
