package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// lab has the files and processes of the servers.
type lab struct {
	dir     string
	procs   []*process.Process
	trios   []trio
	cgroups []string // directories
	n       int      // numbers the logs
}

// newDir creates a directory for a server.
func (l *lab) newDir(name string) (string, error) { return os.MkdirTemp(l.dir, name+"-") }

// start starts a server and writes its output to a file.
func (l *lab) start(name string, args ...string) error {
	l.n++
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that it doesn't get Ctrl-C
	p, err := process.Start(cmd, filepath.Join(l.dir, fmt.Sprintf("%02d-%s.log", l.n, filepath.Base(name))))
	if err != nil {
		return err
	}
	l.procs = append(l.procs, p)
	return nil
}

// stop kills all servers.
func (l *lab) stop() {
	for _, p := range l.procs {
		p.Kill()
	}
	for _, t := range l.trios {
		t.close()
	}
	for _, dir := range l.cgroups {
		os.Remove(dir)
	}
	l.procs, l.trios, l.cgroups = nil, nil, nil
}

// output runs a program and returns its output.
func output(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, errs.Bytes())
	}
	return string(out), err
}

const readyTimeout = time.Minute

// eventually waits until ready returns true.
func eventually(ctx context.Context, what string, ready func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := poll.Until(ctx, 50*time.Millisecond, ready); err != nil {
		return fmt.Errorf("%s was not ready: %w", what, err)
	}
	return nil
}

// withLogs adds the end of each node's log to an error, because the files are about to be removed.
func withLogs(err error, nodes process.Cluster) error {
	if err == nil {
		return nil
	}
	for _, n := range nodes {
		err = fmt.Errorf("%w\nthe log of %s ends with:\n%s", err, n.ID, n.Log.Tail(0, 3))
	}
	return err
}

func listens(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	return err == nil && conn.Close() == nil
}
