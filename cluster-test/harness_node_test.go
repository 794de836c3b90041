package clustertest

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/testnode"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// node adds methods that fail the test to a process.Node.
type node struct{ process.Node }

// newNode returns a node that is not started, with its files in root. It is killed when the test ends.
func newNode(t testing.TB, root, id string, flags ...string) *node {
	if slices.Contains(flags, "--bootstrap-expect=1") { // cover sharding, unless a later flag says otherwise
		flags = append([]string{"--shards=3"}, flags...)
	}
	n := &node{*process.NewNode(rlstoreBinary(), root, id, flags...)}
	t.Cleanup(n.kill)
	return n
}

// start starts the node, but doesn't wait until it is ready.
func (n *node) start(t testing.TB) {
	t.Helper()
	testutil.Must(t, n.Start())
}

// startAndWait starts the node and waits until it can serve.
func (n *node) startAndWait(t testing.TB) {
	t.Helper()
	n.start(t)
	n.waitReady(t)
}

func (n *node) signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if err := n.Proc.Signal(s); err != nil {
		t.Fatalf("send %v to node %s: %v", s, n.ID, err)
	}
}

// kill sends SIGKILL if the node is running, and waits until it has ended.
func (n *node) kill() { n.Proc.Kill() }

// terminate sends SIGTERM and expects exit code 0.
func (n *node) terminate(t testing.TB) {
	t.Helper()
	n.signal(t, syscall.SIGTERM)
	if code := n.waitExit(t); code != 0 {
		t.Fatalf("node %s ended with exit code %d after SIGTERM, want 0", n.ID, code)
	}
}

// freeze suspends the node until thaw.
func (n *node) freeze(t testing.TB) {
	t.Helper()
	if err := n.Proc.Freeze(); err != nil {
		t.Fatalf("freeze node %s: %v", n.ID, err)
	}
}

func (n *node) thaw(t testing.TB) { t.Helper(); n.signal(t, syscall.SIGCONT) }

// waitExit waits until the node has ended and returns its exit code.
func (n *node) waitExit(t testing.TB) int {
	t.Helper()
	if !n.Proc.EndsWithin(waitTimeout) {
		t.Fatalf("node %s is still running after %v", n.ID, waitTimeout)
	}
	return n.Proc.ExitCode()
}

// waitReady waits until the node can serve.
func (n *node) waitReady(t testing.TB) {
	t.Helper()
	testutil.Must(t, n.WaitReady(t.Context()))
}

// waitNotReady waits until the node reports that it is not ready for the given reason.
func (n *node) waitNotReady(t testing.TB, reason string) {
	t.Helper()
	testutil.EventuallyOK(t, fmt.Sprintf("%s is not ready because of %q", n.ID, reason), func() error {
		if err := n.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("its readiness check returns %v", err)
		}
		return nil
	})
}

// tailLines is how many lines of a log a failed test prints.
const tailLines = 120

// waitForLog waits until the node's log contains text after this offset.
func (n *node) waitForLog(t testing.TB, offset int, text string) {
	t.Helper()
	testutil.EventuallyOK(t, fmt.Sprintf("%s logs %q", n.ID, text), func() error {
		if !strings.Contains(n.Log.Since(offset), text) {
			return fmt.Errorf("its log ends with:\n%s", n.Log.Tail(offset, tailLines))
		}
		return nil
	})
}

// changePorts gives a stopped node new ports.
func (n *node) changePorts() {
	n.HTTP, n.Raft = process.FreeAddr(), process.FreeAddr()
	n.Args = append(n.Args, "--http-addr="+n.HTTP, "--raft-addr="+n.Raft) // the last value wins
}

// wantOneLineError fails the test unless a node wrote exactly one line besides its log, and that line
// contains all of want.
func wantOneLineError(t testing.TB, output string, want ...string) {
	t.Helper()
	var lines []string
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "time=") {
			lines = append(lines, line)
		}
	}
	if len(lines) != 1 {
		t.Errorf("got this output, want one sentence:\n%s", output)
		return
	}
	testutil.Contains(t, "the error", lines[0], want...)
}

func port(addr string) string { _, p, _ := net.SplitHostPort(addr); return p }

// snapshotOften makes n write a snapshot after every 64 KiB of log.
func snapshotOften(n *node) {
	testnode.Use(&n.Node, testnode.Options{SnapshotBytes: 64 << 10, TrailingBytes: 16 << 10})
}

// outage sleeps to let a fault last for d. To wait for a condition, use [testutil.Eventually].
func outage(d time.Duration) { time.Sleep(d) }
