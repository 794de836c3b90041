package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// confirmation is the --yes flag of destructive commands.
type confirmation struct{ yes bool }

func (c *confirmation) register(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&c.yes, "yes", "y", false, "don't ask for confirmation")
}

// confirm says what will happen and asks whether to go on. Without a terminal, nobody could
// answer, so it fails unless --yes is given.
func (a *app) confirm(c *confirmation, what string) error {
	if c.yes {
		return nil
	}
	fmt.Fprintln(a.stderr, what)
	if !isTerminal(a.stdin) || !isTerminal(a.stderr) {
		return usagef("not a terminal, so nothing was changed; add --yes to confirm")
	}
	fmt.Fprint(a.stderr, "Continue? [y/N] ")
	answer, _ := bufio.NewReader(a.stdin).ReadString('\n')
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("canceled; nothing was changed")
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
