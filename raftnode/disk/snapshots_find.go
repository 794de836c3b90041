package disk

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// storedSnapshot is a snapshot on disk.
type storedSnapshot struct {
	id          string
	term, index uint64
	damage      error // nil if none was found
}

// findSnapshots lists the snapshots in a directory, newest first. It checks only their metadata.
func findSnapshots(path string) (all []storedSnapshot, err error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		f := storedSnapshot{id: e.Name()}
		if n, _ := fmt.Sscanf(f.id, "%d-%d-", &f.term, &f.index); n < 2 || strings.HasSuffix(f.id, unfinishedSuffix) {
			continue
		}
		f.damage = asDamage(f.check(filepath.Join(path, f.id)))
		if f.damage != nil {
			if ok, err := exists(filepath.Join(path, f.id)); err != nil {
				return nil, err
			} else if !ok {
				continue // Raft has just deleted it
			}
			if !errors.Is(f.damage, ErrDamaged) {
				return nil, f.damage
			}
		}
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b storedSnapshot) int {
		return cmp.Or(cmp.Compare(b.term, a.term), cmp.Compare(b.index, a.index), cmp.Compare(b.id, a.id))
	})
	return all, nil
}

// check compares meta.json with its checksum and with the snapshot's name.
func (f storedSnapshot) check(dir string) error {
	b, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return err
	}
	sum, err := os.ReadFile(filepath.Join(dir, sumFile))
	if err == nil && (len(sum) != 4 || binary.BigEndian.Uint32(sum) != crc32.Checksum(b, castagnoli)) {
		return fmt.Errorf("meta.json: %w", errChecksum)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var m raft.SnapshotMeta
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("meta.json: %w", err)
	}
	if m.ID != f.id || m.Term != f.term || m.Index != f.index {
		return errors.New("meta.json belongs to another snapshot")
	}
	return nil
}
