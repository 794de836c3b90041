package disk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/rlstore/rlstore/internal/test/powerfs"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// powerCuts is how often a test repeats its power cut, because one cut may spare what wasn't synced.
const powerCuts = 30

func TestACleanStopPutsADeferredLogOnDisk(t *testing.T) {
	rng := newRand(t)
	for range powerCuts {
		m := &machine{}
		w := m.start(t)
		testutil.Must(t, errors.Join(w.StoreLogs(commands(1, 1, 8)), w.StoreLogs(commands(2, 1, 8)), w.Close()))
		m.cutPower(rng)
		w = m.open(t)
		wantLastIndex(t, w, 2)
		testutil.Equal(t, "it is unsure", w.MayHaveLostLog(), false)
	}
}

func TestADeferredLogThatBeginsAfterASnapshotSurvivesAKill(t *testing.T) {
	m := &machine{}
	testutil.Must(t, m.start(t).StoreLogs(commands(100, 1, 8)))
	m.fs.Kill()
	wantLastIndex(t, m.open(t), 100)
}

func wantLastIndex(t *testing.T, w *WAL, want uint64) {
	t.Helper()
	last, err := w.LastIndex()
	testutil.Must(t, err)
	testutil.Equal(t, "the last index", last, want)
}

// The log may use the file's name again, and would then take the old entries for new ones.
func TestAFileAfterAHoleStaysDeleted(t *testing.T) {
	rng := newRand(t)
	name := segment.FileName(types.SegmentInfo{ID: 1, BaseIndex: 5})
	for range powerCuts {
		m := &machine{}
		m.start(t)
		testutil.Must(t, errors.Join(createEmpty(m.fs, powerfs.Path, name, smallSegment), m.fs.Sync(powerfs.Path)))
		m.cutPower(rng)
		m.open(t)
		m.cutPower(rng)
		_, err := m.config().FS.Size(filepath.Join(powerfs.Path, name))
		testutil.ErrorIs(t, "the file", err, os.ErrNotExist)
	}
}

func TestALogStaysSetAsideAfterAPowerCut(t *testing.T) {
	rng := newRand(t)
	for range powerCuts {
		m := &machine{}
		d := Unlocked(m.config().FS, powerfs.Path)
		testutil.Must(t, errors.Join(makeDir(m.fs, d.groupDir(1)), d.SetAside(1)))
		m.cutPower(rng)
		_, err := m.config().FS.Size(d.groupDir(1))
		testutil.ErrorIs(t, "its old directory", err, os.ErrNotExist)
	}
}

// syncSpy records the paths that are synced.
type syncSpy struct {
	FS
	paths []string
}

func (s *syncSpy) Sync(path string) error {
	s.paths = append(s.paths, path)
	return s.FS.Sync(path)
}

// Raft writes snapshots to the real file system, so this test can't cut the power.
func TestTheNamesOfGroupsAndSnapshotsAreSynced(t *testing.T) {
	dir := t.TempDir()
	snapshots := openSnapshots(t, dir)
	takeSnapshot(t, snapshots, 8)
	takeSnapshot(t, snapshots, 9)
	spy := &syncSpy{FS: newOSFiles()}
	d := Unlocked(spy, dir)
	wantSynced := func(step string, paths ...string) {
		t.Helper()
		for _, path := range paths {
			if !slices.Contains(spy.paths, path) {
				t.Errorf("%s didn't sync %s", step, path)
			}
		}
		spy.paths = nil
	}
	groups := filepath.Join(dir, "groups")

	d.syncNames()
	wantSynced("a start", dir, groups, d.groupDir(1), d.snapshotsDir(1))
	d.DeleteOldSnapshots()
	wantSynced("deleting old snapshots", d.snapshotsDir(1))
	testutil.Must(t, d.Delete(1))
	wantSynced("deleting a group", groups)
}

// A log's fsync would wait for all of it.
func TestALargeSnapshotIsSyncedWhileItIsWritten(t *testing.T) {
	spy := &syncSpy{FS: newOSFiles()}
	snapshots, err := Unlocked(spy, t.TempDir()).OpenSnapshots(1, hclog.NewNullLogger())
	testutil.Must(t, err)
	sink := beginSnapshot(t, snapshots, 8)
	spy.paths = nil
	for range 7 {
		_, err := sink.Write(make([]byte, maxUnsynced/3))
		testutil.Must(t, err)
	}
	testutil.Equal(t, "the syncs of its state", len(spy.paths), 2)
	testutil.Equal(t, "the synced file", filepath.Base(spy.paths[0]), "state.bin")
	testutil.Must(t, sink.Close())
}
