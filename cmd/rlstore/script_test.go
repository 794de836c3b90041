package main

import (
	"bufio"
	"errors"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// The transcripts under testdata/script run this program as rlstore. They can also use:
//
//	exits CODE rlstore ARGS…   the command ends with this exit code
//	ports                      finds free ports: three starting at $HTTP, and three at $RAFT
//	listening                  waits until a node listens on $HTTP
//	dev [ARGS…]                starts rlstore dev on free ports and waits for its
//	                           first line; sets $RLSTORE_ENDPOINTS, $HTTP3 to the port of n3,
//	                           and $CURL to that line
//	stopdev                    stops it with SIGTERM, and expects exit code 0
func TestTranscripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":     exits,
			"ports":     ports,
			"listening": listening,
			"dev":       startDev,
			"stopdev":   stopDev,
		},
		Setup: func(e *testscript.Env) error {
			e.Values[devKey{}] = new(devProcess)
			e.Setenv("XDG_CACHE_HOME", filepath.Join(e.WorkDir, "cache"))
			e.Setenv("RLSTORE_TIMEOUT", "2m") // so that no script fails on a slow machine
			return nil
		},
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
	})
}

// exits runs a command, and fails unless it ends with the given exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	err = ts.Exec(args[1], args[2:]...)
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		got = exit.ExitCode()
	case err != nil:
		ts.Fatalf("%v", err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

func ports(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: ports")
	}
	ts.Setenv("HTTP", strconv.Itoa(freePorts(ts)))
	ts.Setenv("RAFT", strconv.Itoa(freePorts(ts)))
}

func listening(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: listening")
	}
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		conn, err := net.Dial("tcp", "127.0.0.1:"+ts.Getenv("HTTP"))
		if err == nil {
			conn.Close()
			return
		}
		if time.Since(began) > startTimeout {
			ts.Fatalf("no node listens after %s: %v", startTimeout, err)
		}
	}
}

type devKey struct{}

// devProcess is the cluster of one script.
type devProcess struct {
	cmd    *exec.Cmd
	stderr strings.Builder
}

func startDev(ts *testscript.TestScript, neg bool, args []string) {
	if neg {
		ts.Fatalf("unsupported: ! dev")
	}
	p := ts.Value(devKey{}).(*devProcess)
	args = append([]string{"dev"}, args...)
	if ts.Getenv("RAFT") == "" { // if a script starts dev again, it keeps the ports
		ports(ts, false, nil)
	}
	http, err := strconv.Atoi(ts.Getenv("HTTP"))
	ts.Check(err)
	args = append(args, "--http-port", ts.Getenv("HTTP"), "--raft-port", ts.Getenv("RAFT"))
	path, err := exec.LookPath("rlstore")
	ts.Check(err)
	p.cmd = exec.Command(path, args...)
	p.cmd.Dir = ts.MkAbs(".")
	p.cmd.Stderr = &p.stderr
	stdout, err := p.cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(p.cmd.Start())
	cmd := p.cmd
	ts.Defer(func() { cmd.Process.Kill(); cmd.Wait() })

	line := make(chan string, 2)
	go func() {
		s := bufio.NewScanner(stdout)
		for s.Scan() {
			select {
			case line <- s.Text():
			default:
			}
		}
		close(line)
	}()
	select {
	case curl, ok := <-line:
		if !ok {
			cmd.Wait()
			ts.Fatalf("dev ended before it was ready:\n%s", p.stderr.String())
		}
		ts.Setenv("CURL", curl)
	case <-time.After(startTimeout):
		ts.Fatalf("dev was not ready in %s", startTimeout)
	}
	var urls []string
	for i := range 3 {
		urls = append(urls, "http://127.0.0.1:"+strconv.Itoa(http+i))
	}
	ts.Setenv("RLSTORE_ENDPOINTS", strings.Join(urls, ","))
	ts.Setenv("HTTP3", strconv.Itoa(http+2))
}

func stopDev(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: stopdev")
	}
	p := ts.Value(devKey{}).(*devProcess)
	ts.Check(p.cmd.Process.Signal(syscall.SIGTERM))
	ended := make(chan error, 1)
	go func() { ended <- p.cmd.Wait() }()
	select {
	case err := <-ended:
		if err != nil {
			ts.Fatalf("dev ended with %v:\n%s", err, p.stderr.String())
		}
	case <-time.After(startTimeout):
		ts.Fatalf("dev did not end in %s", startTimeout)
	}
}
