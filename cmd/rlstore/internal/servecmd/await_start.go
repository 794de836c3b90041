package servecmd

import (
	"crypto/tls"
	"errors"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/server/config"
)

// startPatience is how long a node must keep running to count as started, if it doesn't answer. It may be loading a
// large snapshot, or a wrapper may have given it another address. A wrong setting ends it much sooner.
const startPatience = 10 * time.Second

// NewAwaitStart returns the command with which the systemd unit learns whether a node has started. It watches the node
// from outside. Type=notify would wait forever behind a wrapper that clears the environment.
func NewAwaitStart(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "await-start FILE",
		Short:       "Wait for the node with these settings to respond, failing if process $MAINPID exits first",
		Example:     `  rlstore await-start /etc/rlstore/rlstore.yaml`,
		Hidden:      true,
		Annotations: cli.Traits(cli.Offline, cli.PrintsNothing),
		Args:        cli.ArgsBetween(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			// Only the node can judge its settings, because a wrapper may add some.
			cfg, _ := config.Load(config.Sources{File: args[0], Env: a.LookupEnv})
			pid, _ := strconv.Atoi(a.Getenv("MAINPID")) // systemd doesn't set it if the process has ended
			return awaitStart(func() bool { return isLive(cfg) }, func() bool { return isRunning(pid) })
		},
	}
}

func awaitStart(answers, runs func() bool) error {
	for start := time.Now(); time.Since(start) < startPatience; {
		time.Sleep(time.Second) // first, because another node may answer on the port that this one is about to miss
		if answers() {
			return nil
		}
		if !runs() {
			return errors.New("the node has exited; its log says why")
		}
	}
	return nil
}

// isLive reports whether a node passes /livez, which needs no other nodes.
func isLive(cfg config.Config) bool {
	unverified := &tls.Config{InsecureSkipVerify: true} // the request carries no secrets
	c := http.Client{Timeout: time.Second, Transport: &http.Transport{TLSClientConfig: unverified}}
	resp, err := c.Get(cfg.Scheme() + cfg.HTTPAddr + "/livez")
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

func isRunning(pid int) bool { return pid > 0 && syscall.Kill(pid, 0) != syscall.ESRCH }
