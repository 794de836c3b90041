// Package process starts child processes for tests and benchmarks. On Linux, they die with their parent.
package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
)

// Process is a running or ended process.
type Process struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed when the process has ended
	err   error         // from cmd.Wait; read it after ended is closed
}

// Spawner is the name of a goroutine that never ends, for goleak.
const Spawner = "github.com/rlstore/rlstore/cluster-test/process.spawnAll"

// spawner starts all processes from one thread, which lives as long as this process. See dieWithParent.
var spawner = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go spawnAll(work)
	return work
})

func spawnAll(work <-chan func()) {
	runtime.LockOSThread()
	for f := range work {
		f()
	}
}

// Start starts cmd and appends its output to the file log.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close() // the child gets its own descriptor
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, new(syscall.SysProcAttr))
	dieWithParent(cmd.SysProcAttr)
	started := make(chan error)
	spawner() <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, ended: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.ended)
	}()
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not ended yet. A frozen process counts as running. p may be nil.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Ended returns a channel that is closed when the process has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Err waits until the process has ended, and returns the error of [exec.Cmd.Wait].
func (p *Process) Err() error {
	<-p.ended
	return p.err
}

// ExitCode waits until the process has ended, and returns its exit code, or -1 if a signal killed it.
func (p *Process) ExitCode() int {
	<-p.ended
	return p.cmd.ProcessState.ExitCode()
}

// Signal sends s. It does nothing if the process has ended.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill sends SIGKILL and waits until the process has ended. p may be nil.
func (p *Process) Kill() {
	if p.Running() {
		_ = p.Signal(syscall.SIGKILL)
		<-p.ended
	}
}

// EndsWithin reports whether the process ends within d.
func (p *Process) EndsWithin(d time.Duration) bool {
	select {
	case <-p.ended:
		return true
	case <-time.After(d):
		return false
	}
}

// WaitFor calls ready until it returns nil. If the process or the time ends first, it returns the last error.
func (p *Process) WaitFor(ctx context.Context, timeout time.Duration, ready func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = poll.Until(ctx, 50*time.Millisecond, func() bool { err = ready(ctx); return err == nil || !p.Running() })
	return err
}

// CPUTime returns the CPU time that the process has used. It needs /proc.
func (p *Process) CPUTime() (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID()))
	if err != nil {
		return 0, err
	}
	// The name can contain spaces, and ends with the last parenthesis. Fields 12 and 13 after it count ticks of 10 ms.
	f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	user, errUser := strconv.Atoi(f[11])
	system, errSystem := strconv.Atoi(f[12])
	return time.Duration(user+system) * 10 * time.Millisecond, errors.Join(errUser, errSystem)
}
