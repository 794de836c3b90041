package timerslack

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// serverSlack is how long the kernel may delay a server's timers, to combine wake-ups.
	serverSlack = 500 * time.Microsecond
	// defaultSlack is Linux's default.
	defaultSlack = 50 * time.Microsecond
)

// RestartWithMoreSlack restarts this program in the same process with a timer slack that suits a
// server. If the operator has set a slack, or the restart fails, it changes nothing. Call it
// before reading or opening anything.
func RestartWithMoreSlack() {
	runtime.LockOSThread() // each thread has its own slack, and exec keeps the calling thread's
	defer runtime.UnlockOSThread()
	if currentSlack() != defaultSlack {
		return
	}
	program, err := executablePath()
	if err != nil {
		return
	}
	setSlack(serverSlack)
	defer setSlack(defaultSlack)
	if currentSlack() != serverSlack { // otherwise the program would restart forever
		return
	}
	// Go has raised the open file limit, and Exec lowers it again. Restore it if Exec fails.
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files)
	}
	_ = unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(parentDeathSignal), 0, 0, 0)
	_ = syscall.Exec(program, os.Args, os.Environ()) // returns only if it fails
}

// parentDeathSignal is the signal that this process gets when its parent dies, or 0. Only the first thread has it, so
// an Exec on another thread would lose it. Go initializes packages on the first thread.
var parentDeathSignal = func() (signal int32) {
	_, _, _ = unix.RawSyscall(unix.SYS_PRCTL, unix.PR_GET_PDEATHSIG, uintptr(unsafe.Pointer(&signal)), 0)
	return signal
}()

// executablePath returns the path of this program. It prefers the name that the program was called by,
// because Exec names the process after the path.
func executablePath() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	called, err := exec.LookPath(os.Args[0])
	if err != nil {
		return self, nil
	}
	a, errA := os.Stat(called)
	b, errB := os.Stat(self)
	if errA == nil && errB == nil && os.SameFile(a, b) {
		return called, nil
	}
	return self, nil
}

// currentSlack returns the timer slack of this thread, or 0 if it is unknown.
func currentSlack() time.Duration {
	ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return 0
	}
	return time.Duration(ns)
}

func setSlack(d time.Duration) { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0) }
