package safetext

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAShellReadsAQuotedWordUnchanged(t *testing.T) {
	words := []string{
		"", "user:42", "-x", "-\u200b", "a\u200bb", "a\u202eb", "\ufeff", "a\u200b1", "%s\u200b", `a\u200bb`, `a\'b%s\`,
		"it's $(echo x)", `"$HOME"`, "`echo x`", "a!b !!", "'!x", "{a,b}*", "~", "#", "a=b", " a  b ",
		"zoë", "👩‍💻", "a\tb", "a\nb", "a\r", "\x1b[2J", "a\x7f", "caf\xe9",
	}
	command := "printf '<%s>'"
	for _, word := range words {
		command += " " + ShellWord(word)
	}
	testutil.Equal(t, "a readable word", ShellWord(`CORP\alice`), `"$(printf 'CORP\134alice')"`)
	testutil.Equal(t, "the command as displayed", Line(command), command)
	for shell, setup := range map[string]string{"sh": "", "bash": "set -o history -H\n"} { // ! as in a terminal
		for _, locale := range []string{"C", "C.UTF-8", "en_US.UTF-8"} { // systems differ in their UTF-8 locales
			cmd := exec.Command(shell)
			cmd.Env = []string{"LC_ALL=" + locale}
			cmd.Stdin = strings.NewReader(setup + command + "\n")
			out, err := cmd.Output()
			testutil.Must(t, err)
			testutil.Equal(t, fmt.Sprint(shell, " in ", locale), string(out), "<"+strings.Join(words, "><")+">")
		}
	}
}
