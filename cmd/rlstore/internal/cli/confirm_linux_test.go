package cli

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyYesConfirmsOnATerminal(t *testing.T) {
	keyboard, terminal := testutil.OpenTerminal(t)
	a := &App{Stdin: terminal, Stderr: terminal}
	for answer, want := range map[string]bool{"y": true, " Yes": true, "": false, "n": false, "yikes": false} {
		fmt.Fprintln(keyboard, answer)
		err := a.Confirm(&Confirmation{}, "This deletes everything.")
		testutil.Equal(t, fmt.Sprintf("confirmed by %q", answer), err == nil, want)
	}
}

func TestAPipeDoesNotKeepACommandFromAsking(t *testing.T) {
	if os.Getenv("IS_CHILD") != "" { // only a process of its own can have another /dev/tty
		a := &App{Stdin: os.Stdin, Stderr: os.Stderr}
		a.AskDespiteInput()
		fmt.Println(a.ConfirmOrWarn(&Confirmation{}, "This bans everyone."))
		return
	}
	keyboard, terminal := testutil.OpenTerminal(t)
	fmt.Fprintln(keyboard, "n")
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.Stderr = append(os.Environ(), "IS_CHILD=1"), terminal
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 2}
	out, err := child.Output()
	testutil.Must(t, err)
	testutil.Contains(t, "the answer", string(out), "canceled")
}
