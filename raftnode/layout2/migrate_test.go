package layout2

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

var discard = slog.New(slog.DiscardHandler)

// oldNode returns a copy of a data directory that commit 027e2c9 wrote. Both groups have a snapshot at entry 6, and a
// log from there. The zeros at the end of logs.db were cut off.
func oldNode(t *testing.T) string {
	path := t.TempDir()
	testutil.Must(t, os.CopyFS(path, os.DirFS("testdata/node")))
	return path
}

func readTree(t *testing.T, path string) map[string]string {
	files := map[string]string{}
	testutil.Must(t, fs.WalkDir(os.DirFS(path), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name] = testutil.ReadFile(t, filepath.Join(path, name))
		}
		return err
	}))
	return files
}

func checkMigrated(t *testing.T, path string) {
	t.Helper()
	testutil.Equal(t, "the old files are kept",
		maps.Equal(readTree(t, filepath.Join(path, oldDir)), readTree(t, "testdata/node")), true)
	dir, err := disk.Open(path)
	testutil.Must(t, err)
	defer dir.Close()
	node, err := disk.OpenNodeFile(dir, path)
	testutil.Must(t, err)
	testutil.Equal(t, "the member id", node.Get().MemberID, "n1")
	for id := range uint32(2) {
		snapshots, err := dir.SnapshotFiles(id)
		testutil.Must(t, err)
		testutil.Equal(t, "the snapshot's index", snapshots[0].Index, 6)
		entries, err := dir.Entries(id, 6)
		testutil.Must(t, err)
		testutil.Between(t, "the number of entries", len(entries), 2, 9)
		log, err := dir.OpenLog(id, false)
		testutil.Must(t, err)
		for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
			term, err := log.GetUint64([]byte(key))
			testutil.Must(t, err)
			testutil.Equal(t, key, term, entries[0].Term)
		}
		vote, err := log.Get([]byte("LastVoteCand"))
		testutil.Must(t, err)
		testutil.Equal(t, "the vote", string(vote), node.Get().Members[0].Raft)
		testutil.Must(t, log.Close())
	}
}

func TestAMigrationContinuesAfterACrashAtAnyStep(t *testing.T) {
	for done := -1; done <= len(moves); done++ {
		path := oldNode(t)
		text := []byte(testutil.ReadFile(t, filepath.Join(path, "node.json")))
		var node nodeFile
		testutil.Must(t, json.Unmarshal(text, &node))
		testutil.Must(t, writeNewFiles(path, node, text, discard))
		if done < 0 { // the new files are incomplete
			testutil.Must(t, os.Remove(filepath.Join(path, newDir, "node.json")))
			testutil.Must(t, os.RemoveAll(filepath.Join(path, newDir, "groups", "001", "wal")))
		}
		for _, m := range moves[:max(done, 0)] {
			testutil.Must(t, m.do(path))
		}
		for range 2 {
			testutil.Must(t, Migrate(path, discard))
			checkMigrated(t, path)
		}
	}
}

func TestADamagedDirectoryIsRefusedAndLeftAsItIs(t *testing.T) {
	snapshots, err := fs.Glob(os.DirFS("testdata/node"), "groups/*/snapshots/*")
	testutil.Must(t, err)
	for _, c := range []struct{ file, damaged, want string }{
		{"node.json", "127.0.0.1", "node.json has a wrong checksum"},
		{"node.json", "{", "node.json is unreadable"},
		{"node.json", "", "node.json is unreadable"},
		{"logs.db", "bob", "entry 10 has a wrong checksum"},
		{"logs.db", "LastVoteCand", "has a wrong checksum"},
		{snapshots[0] + "/state.bin", "api", "group 0: snapshot"},
		{snapshots[1] + "/state.bin", "alice", "group 1: snapshot"},
		{snapshots[1] + "/meta.json", "n1", "meta.json: wrong checksum"},
		{snapshots[1], "", "neither the log nor a snapshot has entries 1 to 6"},
		{"logs.db", "", "its log is missing"},
	} {
		path := oldNode(t)
		if file := filepath.Join(path, c.file); c.damaged == "" {
			testutil.Must(t, os.RemoveAll(file))
		} else {
			b := []byte(testutil.ReadFile(t, file))
			b = bytes.ReplaceAll(b, []byte(c.damaged), []byte("X"+c.damaged[1:]))
			testutil.Must(t, os.WriteFile(file, b, 0o600))
		}
		wantRejection(t, path, c.want)
	}
}

func TestALogThatWouldGoBackByOneWriteIsRefused(t *testing.T) {
	for page := range 2 {
		path := oldNode(t)
		b := []byte(testutil.ReadFile(t, filepath.Join(path, "logs.db")))
		b[page*4096+64] ^= 1
		testutil.Must(t, os.WriteFile(filepath.Join(path, "logs.db"), b, 0o600))
		wantRejection(t, path, "has a wrong checksum")
	}
}

func TestTheFilesOfAnEarlierMigrationAreNotOverwritten(t *testing.T) {
	path := oldNode(t)
	testutil.Must(t, os.CopyFS(filepath.Join(path, oldDir), os.DirFS("testdata/node")))
	wantRejection(t, path, "move it away")
}

func TestOtherErrorsAboutLayout2PointToTheScript(t *testing.T) {
	path := oldNode(t)
	dir, err := disk.Open(path)
	testutil.Must(t, err)
	defer dir.Close()
	_, err = disk.OpenNodeFile(dir, path)
	testutil.Contains(t, "the error without a migration", fmt.Sprint(err), "has file layout 2", script)

	testutil.Must(t, os.MkdirAll(filepath.Join(path, oldDir, "node.spare.json"), 0o700)) // a file can't replace it
	testutil.Contains(t, "the error of a move", fmt.Sprint(Migrate(path, discard)), "cannot finish", script)

	_, err = os.Stat(filepath.Join("../..", script))
	testutil.Must(t, err)
}

const script = "deploy/migrate-layout2/migrate.sh"

func wantRejection(t *testing.T, path, want string) {
	t.Helper()
	before := readTree(t, path)
	err := Migrate(path, discard)
	if err == nil {
		t.Fatalf("the migration has succeeded; want %q", want)
	}
	testutil.Contains(t, "the error", err.Error(), want, script)
	testutil.Equal(t, "the files are unchanged", maps.Equal(readTree(t, path), before), true)
}
