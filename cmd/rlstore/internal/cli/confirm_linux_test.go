package cli

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyYesConfirmsOnATerminal(t *testing.T) {
	keyboard, terminal := openTerminal(t)
	a := &App{Stdin: terminal, Stderr: terminal}
	for answer, want := range map[string]bool{"y": true, " Yes": true, "": false, "n": false, "yikes": false} {
		fmt.Fprintln(keyboard, answer)
		err := a.Confirm(&Confirmation{}, "This deletes everything.")
		testutil.Equal(t, fmt.Sprintf("confirmed by %q", answer), err == nil, want)
	}
}

// openTerminal returns both ends of a pseudoterminal.
func openTerminal(t *testing.T) (keyboard, terminal *os.File) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("this machine has no pseudoterminals:", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	testutil.Must(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	testutil.Must(t, err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	testutil.Must(t, err)
	t.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}
