package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// The transcripts under testdata/script run this program as rlstore. They can also use:
//
//	exits CODE rlstore ARGS…   the command ends with this exit code
//	ports                      finds free ports: three starting at $HTTP, and three at $RAFT
//	listening                  waits until a node listens on $HTTP
//	dev [ARGS…]                starts rlstore dev with three shards on free ports and waits until it is ready;
//	                           sets $RLSTORE_ENDPOINTS, and $HTTP3 to the port of n3
//	exec await-leaders         waits until its leaders stay put; needed before takes are counted, because a
//	                           take that a leader change repeats is a duplicate, which top and denials leave out
//	post PATH JSON             sends it to n3, for what no command does, and expects status 200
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
			"post":      postJSON,
			"stopdev":   stopDev,
		},
		Setup: func(e *testscript.Env) error {
			e.Values[devKey{}] = new(exec.Cmd)
			e.Setenv("HOME", filepath.Join(e.WorkDir, "home")) // each system has its cache directory below it
			e.Setenv("GOGC", "800")                            // most commands then end before their first collection
			e.Setenv("RLSTORE_TIMEOUT", "2m")                  // so that no script fails on a slow machine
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
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

func ports(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Setenv("HTTP", strconv.Itoa(freePorts(ts)))
	ts.Setenv("RAFT", strconv.Itoa(freePorts(ts)))
}

func listening(ts *testscript.TestScript, _ bool, _ []string) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	ts.Check(poll.Until(ctx, 20*time.Millisecond, func() bool {
		conn, err := net.Dial("tcp", "127.0.0.1:"+ts.Getenv("HTTP"))
		return err == nil && conn.Close() == nil
	}))
}

func postJSON(ts *testscript.TestScript, _ bool, args []string) {
	resp, err := http.Post("http://127.0.0.1:"+ts.Getenv("HTTP3")+args[0], api.MediaJSON, strings.NewReader(args[1]))
	ts.Check(err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		ts.Fatalf("got %s", resp.Status)
	}
}

// devKey is the key for a script's rlstore dev process.
type devKey struct{}

func startDev(ts *testscript.TestScript, _ bool, args []string) {
	if ts.Getenv("RAFT") == "" { // if a script starts dev again, it keeps the ports
		ports(ts, false, nil)
	}
	cmd := ts.Value(devKey{}).(*exec.Cmd)
	dev := []string{"dev", "--shards", "3", "--http-port", ts.Getenv("HTTP"), "--raft-port", ts.Getenv("RAFT")}
	*cmd = *exec.Command("rlstore", append(dev, args...)...)
	cmd.Dir, cmd.Stderr = ts.MkAbs("."), new(strings.Builder)
	cmd.Env = append(os.Environ(), "TMPDIR="+ts.Getenv("TMPDIR")) // a killed process can't delete its data
	stdout, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	ts.Defer(func() { cmd.Process.Kill(); cmd.Wait() })

	defer killIfStuck(cmd).Stop()
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil { // the first line means that it is ready
		ts.Fatalf("dev ended with %v before it was ready:\n%s", cmd.Wait(), cmd.Stderr)
	}
	port, err := strconv.Atoi(ts.Getenv("HTTP"))
	ts.Check(err)
	ts.Setenv("RLSTORE_ENDPOINTS",
		fmt.Sprintf("http://127.0.0.1:%d,http://127.0.0.1:%d,http://127.0.0.1:%d", port, port+1, port+2))
	ts.Setenv("HTTP3", strconv.Itoa(port+2))
}

// awaitLeaders is a program that waits until the three nodes at $RLSTORE_ENDPOINTS have spread their leaders. While a
// shard changes leaders, it has no leader, and no node is ready.
func awaitLeaders() {
	urls := strings.Split(os.Getenv("RLSTORE_ENDPOINTS"), ",")
	mayMove := func(s api.ShardStatus) bool { return s.Leader == nil || *s.Leader != fmt.Sprint("n", s.ID%3+1) }
	isUnsettled := func(url string) bool {
		var c api.Cluster
		out, err := exec.Command("rlstore", "status", "-o", "json", "--endpoints", url).Output()
		return err != nil || json.Unmarshal(out, &c) != nil || len(c.Shards) == 0 || slices.ContainsFunc(c.Shards, mayMove) ||
			exec.Command("rlstore", "node", "health", "--endpoints", url).Run() != nil
	}
	settled := func() bool { return !slices.ContainsFunc(urls, isUnsettled) }
	if !poll.Within(context.Background(), startTimeout, 500*time.Millisecond, settled) {
		fmt.Fprintln(os.Stderr, "the leaders have not spread within", startTimeout)
		os.Exit(1)
	}
}

func stopDev(ts *testscript.TestScript, _ bool, _ []string) {
	cmd := ts.Value(devKey{}).(*exec.Cmd)
	ts.Check(cmd.Process.Signal(syscall.SIGTERM))
	defer killIfStuck(cmd).Stop()
	if err := cmd.Wait(); err != nil {
		ts.Fatalf("dev ended with %v:\n%s", err, cmd.Stderr)
	}
}

// killIfStuck kills cmd unless the timer is stopped in time.
func killIfStuck(cmd *exec.Cmd) *time.Timer {
	return time.AfterFunc(startTimeout, func() { cmd.Process.Kill() })
}
