//go:build linux

// Command slowsync runs a program as if its disk were slow:
//
//	slowsync 4ms rlstore serve
//
// Each fsync and fdatasync of the program takes that long, and succeeds without reaching the disk. Syncs of several
// threads overlap. The program keeps the process id, and its other system calls are as fast as before.
//
// A seccomp filter passes the syncs to a second process, which answers them late. That needs Linux 5.19, but no
// privileges.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// answerMode takes the place of the program in the arguments of the second process.
const answerMode = "-answer"

// The filter and the signal for our parent's death both belong to a thread, so main must stay on the first one.
func init() { runtime.LockOSThread() }

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: slowsync DURATION PROGRAM [ARGUMENT]...")
	}
	delay, err := time.ParseDuration(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if os.Args[2] == answerMode {
		const listener, program = 3, 4 // ExtraFiles
		err = answerLate(listener, program, delay)
	} else {
		err = execute(delay, os.Args[2:])
	}
	if err != nil {
		log.Fatal(err)
	}
}

// execute starts the second process, and replaces this one with the command.
func execute(delay time.Duration, command []string) error {
	program, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	listener, err := interceptSyncs()
	if err != nil {
		return fmt.Errorf("cannot install a seccomp filter; slow syncs need Linux 5.19: %w", err)
	}
	pidfd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return err
	}
	second := exec.Command("/proc/self/exe", delay.String(), answerMode)
	second.ExtraFiles = []*os.File{listener, os.NewFile(uintptr(pidfd), "pidfd")}
	second.Stderr = os.Stderr
	second.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it must outlast Ctrl-C
	if err := second.Start(); err != nil {
		return err
	}
	return syscall.Exec(program, command, os.Environ())
}

// interceptSyncs makes the syncs of this thread, and of all that it starts, wait for an answer through the listener.
func interceptSyncs() (listener *os.File, _ error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // loads the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	// Without WAIT_KILLABLE_RECV, each signal of Go's scheduler would start the sync again.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "seccomp"), nil
}

// message has the size of struct seccomp_notif, which begins with the id of the call. With nothing but the id set, it
// is also a struct seccomp_notif_resp that lets the call return 0.
type message struct {
	id   uint64
	rest [72]byte
}

func (m *message) ioctl(listener int32, request uintptr) (ok bool) {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(unsafe.Pointer(m)))
	return errno == 0
}

// answerLate lets each sync return after the delay, until the program ends. program is a pidfd.
func answerLate(listener, program int32, delay time.Duration) error {
	type call struct {
		id  uint64
		due time.Time
	}
	var waiting []call // oldest first
	for {
		var timeout *unix.Timespec
		if len(waiting) > 0 {
			timeout = new(unix.NsecToTimespec(max(0, time.Until(waiting[0].due).Nanoseconds())))
		}
		files := []unix.PollFd{{Fd: listener, Events: unix.POLLIN}, {Fd: program, Events: unix.POLLIN}}
		_, err := unix.Ppoll(files, timeout, nil)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		called, ended := files[0].Revents != 0, files[1].Revents != 0
		if ended {
			return nil
		}
		if called {
			var m message
			received := m.ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV) // fails if a signal has interrupted the call
			if received {
				waiting = append(waiting, call{m.id, time.Now().Add(delay)})
			}
		}
		for len(waiting) > 0 && time.Until(waiting[0].due) <= 0 {
			answer := message{id: waiting[0].id}
			answer.ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND) // fails if the caller was killed
			waiting = waiting[1:]
		}
	}
}
