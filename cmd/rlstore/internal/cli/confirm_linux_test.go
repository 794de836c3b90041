package cli

import (
	"fmt"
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
