package disk

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// restartAndKill opens the log of shard 1 in dir, appends an entry without a sync, and leaves the files as a killed
// process would. It returns whether the log reported possible loss, and how many entries it had.
func restartAndKill(t *testing.T, dir string) (mayHaveLostLog bool, entries uint64) {
	t.Helper()
	d, err := Open(dir)
	testutil.Must(t, err)
	log, err := d.OpenLog(1, true)
	testutil.Must(t, err)
	l := log.(*groupLog)
	mayHaveLostLog = l.MayHaveLostLog()
	entries, err = l.LastIndex()
	testutil.Must(t, errors.Join(err, l.DeferSyncs(), l.MarkCaughtUp(), l.StoreLogs(commands(entries+1, 1, 8)),
		l.wal.Close(), l.voteStore.Close(), d.Close()))
	return mayHaveLostLog, entries
}

func wantPossibleLogLoss(t *testing.T, after, dir string, want bool) {
	t.Helper()
	mayHaveLostLog, _ := restartAndKill(t, dir)
	testutil.Equal(t, "unsure after "+after, mayHaveLostLog, want)
}

func mustRun(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func TestLogLossIsPossibleIfACopyOfItWasPutBack(t *testing.T) {
	for name, putBack := range map[string]string{
		"a new directory":    "rm -r data; cp -a copy data",
		"the same files":     "cp -r copy/. data",
		"only changed files": "cp -a copy/groups/001/wal/*.wal data/groups/001/wal",
	} {
		root := t.TempDir()
		data := filepath.Join(root, "data")
		if mountID(root) == "" {
			testutil.SkipOrFail(t, "this needs a file system with an id; without one, every killed log is unsure")
		}
		restartAndKill(t, data)
		mustRun(t, root, "cp -a data copy")
		wantPossibleLogLoss(t, "a kill", data, false)
		anchor, err := os.Stat(filepath.Join(data, "groups/001/wal", anchorFile))
		testutil.Must(t, err)
		testutil.Eventually(t, "the file system's coarse clock has advanced", func() bool {
			testutil.Must(t, os.WriteFile(filepath.Join(root, "clock"), []byte{0}, 0o600))
			now, err := os.Stat(filepath.Join(root, "clock"))
			return err == nil && now.ModTime().After(anchor.ModTime())
		})
		mustRun(t, root, putBack)
		wantPossibleLogLoss(t, name, data, true)
		wantPossibleLogLoss(t, "the next kill", data, false)
	}
}
