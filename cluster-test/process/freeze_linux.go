package process

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// Freeze sends SIGSTOP and waits until all threads have stopped.
func (p *Process) Freeze() error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for {
		// WNOWAIT leaves it to cmd.Wait to reap the process.
		err := unix.Waitid(unix.P_PID, p.PID(), nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		switch {
		case errors.Is(err, unix.EINTR): // try again
		case errors.Is(err, unix.ECHILD): // the process has ended
			return nil
		default:
			return err
		}
	}
}
