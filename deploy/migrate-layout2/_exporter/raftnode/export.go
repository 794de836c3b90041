package raftnode

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/rlstore/rlstore/fsm"
)

// CopyStopped copies the files of a stopped node to the new directory to. It only reads from dir.
func CopyStopped(dir, to string) error {
	lock, err := lockStopped(dir, false)
	if err != nil {
		return err
	}
	if lock != nil {
		defer lock.Close()
	}
	// A later version that was interrupted while it migrated the directory has moved some of the files to layout2.
	interrupted := !exists(dir, "node.json") && exists(dir, "migrating")
	if !interrupted && !exists(dir, recoveryFolder) {
		if _, err := peekIdentity(dir); err != nil && exists(dir, "layout2") {
			return fmt.Errorf("%s has been migrated in place. To get its data from before that, name %s",
				dir, filepath.Join(dir, "layout2"))
		} else if err != nil {
			return fmt.Errorf("%s is not a readable data directory with file layout 2: %w", dir, err)
		}
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, name := range []string{"node.json", "node.spare.json", "logs.db", "groups", asideFolder, recoveryFolder} {
		from := filepath.Join(dir, name)
		if moved := filepath.Join("layout2", name); interrupted && exists(dir, moved) {
			from = filepath.Join(dir, moved)
		} else if !exists(dir, name) {
			continue
		}
		if err := copyTree(from, filepath.Join(to, name)); err != nil {
			return fmt.Errorf("cannot copy %s: %w", dir, err)
		}
	}
	if exists(to, recoveryFolder) { // 'rlstore recover' was interrupted
		_, err = Recover(RecoverOptions{DataDir: to, Write: true})
	}
	return err
}

// copyTree follows symbolic links, so that nothing in the copy leads to the original.
func copyTree(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	if !info.IsDir() {
		out, err := os.Create(to)
		if err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			out.Close()
			return err
		}
		return out.Close()
	}
	names, err := in.Readdirnames(0)
	if err == nil {
		err = os.Mkdir(to, 0o700)
	}
	for i := 0; i < len(names) && err == nil; i++ {
		err = copyTree(filepath.Join(from, names[i]), filepath.Join(to, names[i]))
	}
	return err
}

// Reader rebuilds the state machines of a cluster as 'rlstore recover' does: from the snapshots and the log entries
// that lead furthest.
type Reader struct{ r recoverer }

// NewReader opens the data directories of one or more nodes, and reads the catalog.
func NewReader(dirs []string) (*Reader, error) {
	x := &Reader{recoverer{
		options: RecoverOptions{DataDir: dirs[0], From: dirs[1:]},
		found:   gatherer{groups: map[uint32]*remains{}},
	}}
	if err := x.r.gather(); err != nil {
		return nil, err
	}
	return x, x.r.first()
}

// Report says what the reader has found so far.
func (x *Reader) Report() *Recovery { return &x.r.report }

// Catalog returns the catalog.
func (x *Reader) Catalog() (*fsm.Catalog, *RecoveredGroup) { return x.r.catalog, &x.r.report.Groups[0] }

// Shards returns how many shards there are. The first has the number 1.
func (x *Reader) Shards() uint32 { return uint32(x.r.identity.Shards) }

// Shard reads a shard.
func (x *Reader) Shard(id uint32) (*fsm.Buckets, *RecoveredGroup, error) {
	b, err := x.r.build(id)
	if err != nil {
		return nil, nil, err
	}
	x.r.report.Groups = append(x.r.report.Groups, b.told)
	return b.buckets, &b.told, nil
}

// Idle returns the time from the group's last entry until now. If no entry follows the snapshot, it counts from the
// snapshot, which is later, so buckets never refill too much.
func (g *RecoveredGroup) Idle(now time.Time) time.Duration {
	last := g.Time
	if last.Unix() <= 0 {
		var term, index, ms int64
		if _, err := fmt.Sscanf(filepath.Base(g.Snapshot), "%d-%d-%d", &term, &index, &ms); err != nil {
			return 0
		}
		last = time.UnixMilli(ms)
	}
	return max(0, now.Sub(last))
}
