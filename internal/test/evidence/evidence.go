// Package evidence keeps the files that explain a failed test, because a failure with real processes or random faults
// may never recur. Each failure gets a directory in bin/failures.
package evidence

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Env is the environment variable with which a test makes a child process use its [Dir].
const Env = "TEST_EVIDENCE"

// Dir is the absolute path of one failure's directory, which doesn't exist until a file is saved in it.
type Dir string

var (
	started = time.Now() // tests may run in virtual time
	serial  atomic.Int64
	unsafe  = regexp.MustCompile(`[^\w.-]+`)
)

// New returns a new directory whose name includes subject.
func New(subject string) Dir {
	name := fmt.Sprintf("%s-%.100s-%d-%d",
		started.Format("20060102-150405"), unsafe.ReplaceAllString(subject, "-"), os.Getpid(), serial.Add(1))
	return Dir(filepath.Join(moduleRoot(), "bin", "failures", name))
}

// moduleRoot returns the temporary directory if the program runs outside a module.
func moduleRoot() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	return os.TempDir()
}

// Save writes a file.
func (d Dir) Save(name string, content []byte) error {
	if err := os.MkdirAll(string(d), 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(string(d), name), content, 0o644)
}

var dirs sync.Map // of each testing.TB

// Save writes a file into the directory of a test, and logs that directory once.
func Save(t testing.TB, name string, content []byte) {
	t.Helper()
	dir, isKnown := dirs.LoadOrStore(t, cmp.Or(Dir(os.Getenv(Env)), New(t.Name())))
	if !isKnown {
		t.Logf("the evidence is in %s", dir)
	}
	if err := dir.(Dir).Save(name, content); err != nil {
		t.Errorf("saving the evidence: %v", err)
	}
}
