package clustertest

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
)

// node is a member of a cluster. It can be stopped and started again.
type node struct {
	id   string
	http string // host:port
	raft string // host:port
	dir  string // data directory
	log  string // file with the output of all its processes
	args []string
	env  []string // added to the test's own environment
	bin  string
	tls  bool // its API speaks HTTPS

	proc *process.Process // nil before the first start
}

// newNode returns a node with its own directory and ports. It is not started.
func newNode(t testing.TB, root, id string, flags ...string) *node {
	t.Helper()
	n := &node{
		id: id, bin: rlstoreBinary, http: freeAddr(t), raft: freeAddr(t),
		dir: filepath.Join(root, id), log: filepath.Join(root, id+".log"),
	}
	n.args = append([]string{
		"serve", "--node-id=" + id, "--data-dir=" + n.dir,
		"--http-addr=" + n.http, "--raft-addr=" + n.raft,
	}, flags...)
	return n
}

// start starts the node, but doesn't wait until it is ready.
func (n *node) start(t testing.TB) {
	t.Helper()
	if n.running() {
		t.Fatalf("node %s is already running", n.id)
	}
	cmd := exec.Command(n.bin, n.args...)
	cmd.Env = append(os.Environ(), n.env...)
	var err error
	if n.proc, err = process.Start(cmd, n.log); err != nil {
		t.Fatalf("start node %s: %v", n.id, err)
	}
}

// running reports whether the node has a process. A frozen one counts.
func (n *node) running() bool { return n.proc.Running() }

func (n *node) signal(t testing.TB, s syscall.Signal) {
	t.Helper()
	if err := n.proc.Signal(s); err != nil {
		t.Fatalf("send %v to node %s: %v", s, n.id, err)
	}
}

// kill sends SIGKILL and waits until the process has ended.
func (n *node) kill(t testing.TB) {
	t.Helper()
	n.signal(t, syscall.SIGKILL)
	<-n.proc.Ended()
}

// terminate sends SIGTERM and expects exit code 0.
func (n *node) terminate(t testing.TB) {
	t.Helper()
	n.signal(t, syscall.SIGTERM)
	if code := n.waitExit(t); code != 0 {
		t.Fatalf("node %s ended with exit code %d after SIGTERM, want 0", n.id, code)
	}
}

// freeze suspends the node until thaw.
func (n *node) freeze(t testing.TB) {
	t.Helper()
	if err := n.proc.Freeze(); err != nil {
		t.Fatalf("freeze node %s: %v", n.id, err)
	}
}

func (n *node) thaw(t testing.TB) { t.Helper(); n.signal(t, syscall.SIGCONT) }

// killIfRunning kills the node if it is running.
func (n *node) killIfRunning() { n.proc.Kill() }

// waitExit waits until the node has ended and returns its exit code.
func (n *node) waitExit(t testing.TB) int {
	t.Helper()
	if !n.proc.EndsWithin(waitTimeout) {
		t.Fatalf("node %s is still running after %v", n.id, waitTimeout)
	}
	return n.proc.ExitCode()
}

// url returns the base URL of the node's API.
func (n *node) url() string {
	if n.tls {
		return "https://" + n.http
	}
	return "http://" + n.http
}

// ready returns nil if the node can serve, or the reason why it can't.
func (n *node) ready() error {
	if !n.running() {
		return fmt.Errorf("node %s has ended: %v", n.id, n.proc.Err())
	}
	resp, err := httpClient.Get(n.url() + "/readyz?verbose")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("node %s is not ready: %s", n.id, bytes.TrimSpace(body))
	}
	return nil
}

// waitReady waits until the node can serve.
func (n *node) waitReady(t testing.TB) {
	t.Helper()
	eventually(t, "node "+n.id+" is ready", func() error {
		err := n.ready()
		if err != nil && !n.running() {
			t.Fatal(err)
		}
		return err
	})
}

// logSize returns the current size of the node's log.
func (n *node) logSize() int64 {
	info, err := os.Stat(n.log)
	if err != nil {
		return 0
	}
	return info.Size()
}

// logSince returns what the node has logged after this offset.
func (n *node) logSince(t testing.TB, offset int64) string {
	t.Helper()
	b, err := os.ReadFile(n.log)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[min(offset, int64(len(b))):])
}

// waitForLog waits until the node's log contains text after this offset.
func (n *node) waitForLog(t testing.TB, offset int64, text string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s logs %q", n.id, text), func() error {
		if !strings.Contains(n.logSince(t, offset), text) {
			return fmt.Errorf("its log ends with:\n%s", n.tail(offset))
		}
		return nil
	})
}

// tail returns the last lines that the node has logged after this offset.
func (n *node) tail(offset int64) string {
	b, _ := os.ReadFile(n.log)
	lines := strings.Split(strings.TrimRight(string(b[min(offset, int64(len(b))):]), "\n"), "\n")
	const most = 120
	if len(lines) > most {
		lines = append([]string{fmt.Sprintf("… %d more lines", len(lines)-most)}, lines[len(lines)-most:]...)
	}
	return strings.Join(lines, "\n")
}

// changePorts gives a stopped node new ports.
func (n *node) changePorts(t testing.TB) {
	t.Helper()
	n.http, n.raft = freeAddr(t), freeAddr(t)
	n.args = append(n.args, "--http-addr="+n.http, "--raft-addr="+n.raft) // the last value wins
}

// checkOneLineError fails the test unless a node wrote exactly one line besides its log, and that line
// contains all of want.
func checkOneLineError(t testing.TB, output string, want ...string) {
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
	for _, w := range want {
		if !strings.Contains(lines[0], w) {
			t.Errorf("%q is missing from the error: %s", w, lines[0])
		}
	}
}

func mustRename(t testing.TB, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// The kernel doesn't give ports in this range to outgoing connections, which could otherwise take
// a node's port while it is down.
const (
	portMin = 12_000
	portMax = 32_000
)

// freeAddr returns an unused loopback address, and reserves it until this process ends: it keeps
// the UDP port of the same number, which nodes don't need, so that parallel runs skip it.
func freeAddr(t testing.TB) string {
	t.Helper()
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", portMin+rand.IntN(portMax-portMin))
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		l, err := net.Listen("tcp", addr)
		if err != nil {
			reservation.Close()
			continue
		}
		l.Close()
		reservations.Store(addr, reservation)
		return addr
	}
	t.Fatal("there is no free port")
	return ""
}

// reservations keeps the UDP sockets reachable, so that the garbage collector doesn't close them.
var reservations sync.Map

func port(addr string) string { _, p, _ := net.SplitHostPort(addr); return p }
