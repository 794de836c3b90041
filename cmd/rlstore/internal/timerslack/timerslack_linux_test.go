package timerslack

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// TestMain turns the test binary into a server that reports on itself, if it is called by that name.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "server" {
		m.Run()
		return
	}
	fmt.Print(currentSlack(), " ") // every thread inherits the slack that a program starts with
	if len(os.Args) > 1 {
		os.Remove(os.Args[1])
	}
	RestartWithMoreSlack()
	name, _ := os.ReadFile("/proc/self/comm")
	var files syscall.Rlimit
	syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)
	fmt.Printf("then %v, many files: %v, name: %s", currentSlack(), files.Cur > 100, name)
}

func TestOnlyAProgramWithTheDefaultSlackRestarts(t *testing.T) {
	self, err := os.Executable()
	testutil.Must(t, err)
	for _, tt := range []struct {
		name    string
		slack   time.Duration
		command string // $0 is the test binary
		want    string // the slack at each start, and at the end
	}{
		{"by default", defaultSlack, `ln -s "$0" server && ./server`, "50µs 500µs then 500µs"},
		{"with the operator's slack", 3 * time.Millisecond, `ln -s "$0" server && ./server`, "3ms then 3ms"},
		{"if the program's file is deleted", defaultSlack, `cp "$0" server && ./server server`, "50µs then 50µs"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runtime.LockOSThread() // the child inherits this thread's slack; the thread ends with the test
			setSlack(tt.slack)
			cmd := exec.Command("sh", "-c", "ulimit -Sn 100 && "+tt.command, self) // Go raises that limit at startup
			cmd.Dir = t.TempDir()
			out, err := cmd.CombinedOutput()
			testutil.Must(t, err)
			testutil.Equal(t, "output", string(out), tt.want+", many files: true, name: server\n")
		})
	}
}
