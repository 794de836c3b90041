package layout2

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rlstore/rlstore/raftnode/disk"
)

// These are subdirectories of the data directory.
const (
	newDir = "migrating" // the new files, until they are complete
	oldDir = "layout2"   // the old files afterwards; the old version can run on it
)

// Open is [disk.Open], followed by [Migrate].
func Open(path string, logger *slog.Logger) (disk.Disk, error) {
	dir, err := disk.Open(path)
	if err != nil {
		return nil, err
	}
	if err := Migrate(path, logger); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

// Migrate migrates the data directory at path if it has layout 2, or finishes a migration that was interrupted. It
// leaves any other directory alone. The caller must have locked the directory.
//
// As long as the old node.json is in place, the old version may have run again, so Migrate starts over. Once that
// file has moved, the new files are complete, and the old version refuses to start.
func Migrate(path string, logger *slog.Logger) error {
	b, err := os.ReadFile(filepath.Join(path, "node.json"))
	var node nodeFile
	if err == nil {
		err = json.Unmarshal(b, &node)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist) && exists(path, newDir, "node.json"):
		logger.Info("finishing an interrupted migration of the data directory", "dir", path)
	case err != nil && exists(path, "logs.db"): // later layouts have no such file
		return rejection(path, fmt.Errorf("node.json is unreadable: %w", err))
	case err != nil || node.Layout != 2:
		return nil // package disk reports what is wrong with the file
	default:
		logger.Info("migrating the data directory from file layout 2; "+
			"nodes of the old version can't talk to this one, so upgrade them all", "dir", path)
		start := time.Now()
		if err := writeNewFiles(path, node, b, logger); err != nil {
			return errors.Join(rejection(path, err), os.RemoveAll(filepath.Join(path, newDir)))
		}
		logger.Info("the new files are complete", "took", time.Since(start).Round(time.Millisecond))
	}
	for _, m := range moves {
		if err := m.do(path); err != nil {
			return fmt.Errorf("cannot finish migrating data directory %s: %w; fix that and start again. %s",
				path, err, disk.Layout2Export)
		}
	}
	logger.Warn("migrated the data directory; delete the old files when you no longer want to roll back",
		"old_files", filepath.Join(path, oldDir))
	return os.RemoveAll(filepath.Join(path, newDir))
}

func rejection(path string, cause error) error {
	return fmt.Errorf("cannot migrate data directory %s from file layout 2: %w. "+
		"The version that wrote it can still run on it. If files are damaged, let that version repair them, "+
		"or start with an empty directory and run 'rlstore cluster replace'. %s", path, cause, disk.Layout2Export)
}

// nodeFile is the old node.json.
type nodeFile struct {
	disk.NodeState
	LogStore string `json:"log_store"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkSum verifies the text that n was decoded from. The checksum is the last field, and covers the others.
func (n nodeFile) checkSum(text []byte) error {
	var compact bytes.Buffer
	if err := json.Compact(&compact, text); err != nil {
		return err
	}
	others, _, _ := bytes.Cut(compact.Bytes(), []byte(`,"crc32c":`))
	if n.Sum != fmt.Sprintf("%08x", crc32.Checksum(append(others, '}'), castagnoli)) {
		return errors.New("node.json has a wrong checksum")
	}
	return nil
}

// writeNewFiles fills newDir. text is the old node.json.
func writeNewFiles(path string, node nodeFile, text []byte, logger *slog.Logger) error {
	switch err := node.checkSum(text); {
	case err != nil:
		return err
	case exists(path, "recovery"):
		return errors.New("'rlstore recover' was interrupted; finish it with the old version")
	case exists(path, oldDir, "node.json") || exists(path, oldDir, "groups") || exists(path, oldDir, "logs.db"):
		return fmt.Errorf("%s has the files of an earlier migration; move it away", filepath.Join(path, oldDir))
	}
	if err := os.RemoveAll(filepath.Join(path, newDir)); err != nil {
		return err
	}
	to, err := disk.Open(filepath.Join(path, newDir))
	if err != nil {
		return err
	}
	defer to.Close()
	for id := uint32(0); node.ClusterID != "" && id <= uint32(node.Shards); id++ {
		// The old version may have crashed before it set aside the damaged files of such a group.
		lost := slices.ContainsFunc(node.Repairs, func(r disk.RepairState) bool {
			return r.Group == id && r.AwaitsDemotion()
		})
		if err := migrateGroup(path, node, id, lost, to, logger); err != nil {
			return fmt.Errorf("group %d: %w", id, err)
		}
	}
	if err := os.MkdirAll(filepath.Join(path, newDir, "groups"), 0o700); err != nil { // see move.do
		return err
	}
	return node.Save(to)
}

// move moves a file or directory between the data directory ("") and its subdirectories.
type move struct{ name, from, to string }

// moves replace the old files. The spare goes first, because the old version would use it in place of node.json.
// Until the last move, logs.db or groups is always there, so that it doesn't take the directory for a new one.
var moves = []move{
	{"node.spare.json", "", oldDir},
	{"node.json", "", oldDir},
	{"groups", "", oldDir},
	{"groups", newDir, ""},
	{"logs.db", "", oldDir},
	{"node.json", newDir, ""},
}

// do makes the move durably, unless it has been made or there is nothing to move.
func (m move) do(path string) error {
	isNew := m.name == "groups" && !exists(path, newDir, "groups")
	if isNew || !exists(path, m.from, m.name) {
		return nil
	}
	from, to := filepath.Join(path, m.from), filepath.Join(path, m.to)
	if err := errors.Join(os.MkdirAll(to, 0o700), disk.SyncDir(path)); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(from, m.name), filepath.Join(to, m.name)); err != nil {
		return err
	}
	return errors.Join(disk.SyncDir(to), disk.SyncDir(from))
}

// exists reports whether a file may exist. If Lstat fails for another reason, the next use of the file says why.
func exists(path ...string) bool {
	_, err := os.Lstat(filepath.Join(path...))
	return !errors.Is(err, fs.ErrNotExist)
}
