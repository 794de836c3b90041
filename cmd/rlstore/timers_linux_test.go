package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Every thread of a server has the slack. That includes the runtime's monitor, which Go starts
// before our code. A slack that the operator has set stays. The configuration comes through a
// pipe, to check that the program reads nothing before it restarts.
func TestAServerHasCoarseTimers(t *testing.T) {
	const chosen = 3 * time.Millisecond
	for _, tt := range []struct {
		name        string
		given, want time.Duration
		deleted     bool // the program's file is deleted, so it can't restart
	}{
		{name: "by default", given: defaultSlack, want: timerSlack},
		{name: "chosen by the operator", given: chosen, want: chosen},
		{name: "without a file to restart from", given: defaultSlack, want: defaultSlack, deleted: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cmd := serveCommand(t, tt.deleted)
			cmd.Stdin = pipeOf(t, "node-id: piped\nbootstrap-expect: 1\nhttp-addr: 127.0.0.1:0\nraft-addr: 127.0.0.1:0\n")
			log, err := os.Create(filepath.Join(t.TempDir(), "log"))
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			cmd.Stderr = log
			startWithSlack(t, cmd, tt.given)
			pid := cmd.Process.Pid
			defer func() {
				cmd.Process.Kill()
				cmd.Wait()
			}()
			deadline := time.Now().Add(startTimeout)
			for !loggedReady(log.Name(), "piped") {
				if time.Now().After(deadline) {
					output, _ := os.ReadFile(log.Name())
					t.Fatalf("the node did not become ready:\n%s", output)
				}
				time.Sleep(10 * time.Millisecond)
			}
			if !tt.deleted {
				if name, err := os.ReadFile(procPath(pid, "comm")); string(name) != "rlstore\n" {
					t.Errorf("the process is called %q (%v), want rlstore", name, err)
				}
			}
			// Go raises the limit in each process, including this one.
			if got, want := openFileLimit(t, pid), openFileLimit(t, os.Getpid()); got != want {
				t.Errorf("at most %s open files, want %s", got, want)
			}
			got, err := threadSlacks(pid)
			if errors.Is(err, unix.EPERM) {
				t.Skip("reading another process's timer slack needs CAP_SYS_NICE")
			}
			if err != nil || len(got) < 2 {
				t.Fatalf("got slacks %v (%v), want at least two threads", got, err)
			}
			for _, s := range got {
				if s != tt.want {
					t.Fatalf("the threads' slacks are %v, want %v each", got, tt.want)
				}
			}
		})
	}
}

// serveCommand returns rlstore serve, which reads its configuration from standard input. If deleted
// is true, the program's file is deleted.
func serveCommand(t *testing.T, deleted bool) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	program := filepath.Join(dir, "rlstore") // the name by which TestMain knows it
	args := []string{program, "serve", "--config", "/dev/stdin", "--data-dir", filepath.Join(dir, "data")}
	if !deleted {
		if err := os.Symlink(self, program); err != nil {
			t.Fatal(err)
		}
		return &exec.Cmd{Path: program, Args: args}
	}
	text, err := os.ReadFile(self)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(program, text, 0o700); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(program)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	if err := os.Remove(program); err != nil {
		t.Fatal(err)
	}
	return &exec.Cmd{Path: "/proc/self/fd/3", Args: args, ExtraFiles: []*os.File{file}}
}

func pipeOf(t *testing.T, text string) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	w.Close()
	return r
}

// startWithSlack starts cmd with a timer slack.
func startWithSlack(t *testing.T, cmd *exec.Cmd, slack time.Duration) {
	t.Helper()
	// The thread ends with its goroutine, because it stays locked.
	err := make(chan error)
	go func() {
		runtime.LockOSThread()
		setSlack(slack)
		err <- cmd.Start()
	}()
	if err := <-err; err != nil {
		t.Fatal(err)
	}
}

// loggedReady reports whether a log says that a node is ready.
func loggedReady(log, node string) bool {
	output, _ := os.ReadFile(log)
	return bytes.Contains(output, []byte("msg=ready node="+node+"\n"))
}

func procPath(pid int, name string) string { return filepath.Join("/proc", strconv.Itoa(pid), name) }

// openFileLimit returns how many files a process may open.
func openFileLimit(t *testing.T, pid int) string {
	t.Helper()
	limits, err := os.ReadFile(procPath(pid, "limits"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(limits)) {
		if rest, ok := strings.CutPrefix(line, "Max open files"); ok {
			return strings.Fields(rest)[0]
		}
	}
	t.Fatalf("no limit of open files in\n%s", limits)
	return ""
}

// threadSlacks returns the timer slack of each thread of a process.
func threadSlacks(pid int) (all []time.Duration, err error) {
	threads, err := os.ReadDir(procPath(pid, "task"))
	if err != nil {
		return nil, err
	}
	for _, thread := range threads {
		b, err := os.ReadFile(filepath.Join("/proc", thread.Name(), "timerslack_ns"))
		if errors.Is(err, os.ErrNotExist) {
			continue // the thread has exited
		}
		if err != nil {
			return nil, err
		}
		ns, err := strconv.Atoi(strings.TrimSpace(string(b)))
		if err != nil {
			return nil, err
		}
		all = append(all, time.Duration(ns))
	}
	return all, nil
}
