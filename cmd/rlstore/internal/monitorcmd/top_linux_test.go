package monitorcmd

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/term"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTopUpdatesATerminalUntilQIsPressed(t *testing.T) {
	user, terminal := testutil.OpenTerminal(t)
	before, err := term.GetState(cli.Descriptor(terminal))
	testutil.Must(t, err)
	screen := bufio.NewScanner(user)
	awaitLine := func(text string) {
		t.Helper()
		testutil.Eventually(t, "the screen shows "+text, func() bool {
			return screen.Scan() && strings.Contains(screen.Text(), text)
		})
	}
	store := rltest.New(t, "{name: api, limits: [{rate: 1, per: 1h}]}")
	done := make(chan error)
	go func() {
		a, c := &cli.App{Stdin: terminal, Stdout: terminal}, store.Client(client.WithTimeout(time.Second))
		done <- runTop(t.Context(), a, c, &topOptions{by: api.TopTaken, keys: 5, every: 100 * time.Millisecond})
	}()

	awaitLine("No recent takes")
	store.SetOutage(rltest.NoLeader)
	awaitLine("simulating an outage")
	store.SetOutage(rltest.Healthy)
	_, err = store.Client().Take(t.Context(), "api", "user:42", 1)
	testutil.Must(t, err)
	awaitLine("user:42")

	fmt.Fprint(user, "q")
	testutil.Must(t, <-done)
	after, err := term.GetState(cli.Descriptor(terminal))
	testutil.Must(t, err)
	testutil.Equal(t, "the terminal's mode", *after, *before)
}
