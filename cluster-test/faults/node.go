package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/send"
	"github.com/rlstore/rlstore/internal/poll"
)

// All nodes have the same ports, but different addresses.
const (
	httpPort = "8101"
	raftPort = "9101"
)

// diskSize is the size of a node's disk in MiB, which is much more than it needs.
const diskSize = 96

// node is a member of the cluster. A member that loses its disk is retired, and a new one gets its
// site.
type node struct {
	id    string
	site  int
	host  string
	dir   string // has data/, control/ and log
	args  []string
	net   network
	api   send.HTTP // for the runner
	small bool      // data/ is a small disk

	held chan struct{} // capacity 1; the fault that uses the node's process holds it

	mu       sync.Mutex       // guards what follows
	proc     *process.Process // nil before the first start
	expected bool             // the process may end because of a fault
	damaged  string           // the file that a fault has damaged
	retired  bool             // it will not start again
}

// newNode creates a member, but doesn't start it.
func (w *world) newNode(id string, site int, flags ...string) (*node, error) {
	n := &node{
		id: id, site: site, host: w.net.host(site), dir: w.path(id), net: w.net,
		held: make(chan struct{}, 1),
	}
	n.api = send.HTTP{Client: w.operator, Addr: n.http(), Timeout: 5 * time.Second}
	n.args = append([]string{
		"node", "--node-id=" + id, "--data-dir=" + n.data(),
		"--http-addr=" + n.http(), "--raft-addr=" + n.raft(), "--insecure=true", // only the test uses its network
	}, flags...)
	for _, dir := range []string{n.data(), n.control()} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}
	if err := n.setClock(0); err != nil {
		return nil, err
	}
	if err := n.setDisk(diskHealthy); err != nil {
		return nil, err
	}
	if err := mountSmall(n.data(), diskSize); err == nil {
		n.small = true
	}
	return n, nil
}

func (n *node) data() string     { return filepath.Join(n.dir, "data") }
func (n *node) control() string  { return filepath.Join(n.dir, "control") }
func (n *node) log() process.Log { return process.Log(filepath.Join(n.dir, "log")) }
func (n *node) http() string     { return net.JoinHostPort(n.host, httpPort) }
func (n *node) raft() string     { return net.JoinHostPort(n.host, raftPort) }

// setClock sets how far the node's clock is ahead of the machine's.
func (n *node) setClock(off time.Duration) error {
	return process.SetClock(filepath.Join(n.control(), "clock"), off)
}

// setDisk sets what the next writes do.
func (n *node) setDisk(f diskFault) error {
	return process.Overwrite(filepath.Join(n.control(), "disk"), []byte{byte(f)})
}

// start starts the node if it isn't running.
func (n *node) start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc.Running() || n.retired {
		return nil
	}
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := n.net.command(n.site, exe, n.args...)
	cmd.Env = append(append(os.Environ(), cmd.Env...), controlEnv+"="+n.control())
	p, err := process.Start(cmd, string(n.log()))
	if err != nil {
		return fmt.Errorf("start node %s: %w", n.id, err)
	}
	n.proc, n.expected = p, false
	return nil
}

// process returns the node's last process, or nil.
func (n *node) process() *process.Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc
}

func (n *node) running() bool { return n.process().Running() }

// expectEnd allows the process to end until the next start.
func (n *node) expectEnd() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.expected = true
}

func (n *node) kill() {
	n.expectEnd()
	n.process().Kill()
}

// terminate sends SIGTERM and waits until the node has ended.
func (n *node) terminate() error {
	n.expectEnd()
	p := n.process()
	if !p.Running() {
		return nil
	}
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if !p.EndsWithin(readyWithin) {
		p.Kill()
		return fmt.Errorf("node %s did not stop within %v after SIGTERM", n.id, readyWithin)
	}
	return nil
}

// ready returns nil if the node can serve, or the reason why it can't.
func (n *node) ready(ctx context.Context) error {
	if p := n.process(); !p.Running() {
		return fmt.Errorf("node %s is not running", n.id)
	}
	return n.api.Call(ctx, "GET", "/readyz?verbose", nil, nil)
}

// status returns what the node knows about the cluster.
func (n *node) status(ctx context.Context) (s api.Cluster, err error) {
	err = n.api.Call(ctx, "GET", "/v1/cluster", nil, &s)
	return s, err
}

// waitReady waits until the node can serve or has ended, but at most for timeout.
func (n *node) waitReady(ctx context.Context, timeout time.Duration) {
	_ = n.process().WaitFor(ctx, timeout, n.ready)
}

const pollEvery = 25 * time.Millisecond

// retry calls f until it returns nil. If ctx ends first, it returns f's last error.
func retry(ctx context.Context, f func() error) (err error) {
	_ = poll.Until(ctx, pollEvery, func() bool { err = f(); return err == nil })
	return err
}

// wipe deletes everything in the data directory.
func (n *node) wipe() error {
	list, err := os.ReadDir(n.data())
	if err != nil {
		return err
	}
	for _, e := range list {
		err = errors.Join(err, os.RemoveAll(filepath.Join(n.data(), e.Name())))
	}
	return err
}

// keepData copies the data of a small disk, which will be unmounted.
func (n *node) keepData() error {
	n.mu.Lock()
	small := n.small
	n.mu.Unlock()
	if !small {
		return nil
	}
	return os.CopyFS(filepath.Join(n.dir, "data.kept"), os.DirFS(n.data()))
}

// retire stops a node that will not start again, and unmounts its disk.
func (n *node) retire() error {
	n.kill()
	n.mu.Lock()
	n.retired = true
	small := n.small
	n.small = false
	n.mu.Unlock()
	if small {
		return unmount(n.data())
	}
	return nil
}
