package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/testutil"
)

func openSnapshots(t *testing.T, dir string) Snapshots {
	t.Helper()
	s, err := (&Dir{path: dir}).OpenSnapshots(1, hclog.NewNullLogger())
	testutil.Must(t, err)
	return s
}

// beginSnapshot starts a snapshot up to an entry of term 3.
func beginSnapshot(t *testing.T, s raft.SnapshotStore, index uint64) raft.SnapshotSink {
	t.Helper()
	members := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "127.0.0.1:9101"}}}
	sink, err := s.Create(raft.SnapshotVersionMax, index, 3, members, 7, &raft.InmemTransport{})
	if err == nil {
		_, err = sink.Write([]byte("the state of a shard"))
	}
	testutil.Must(t, err)
	return sink
}

// takeSnapshot takes a snapshot and returns its id.
func takeSnapshot(t *testing.T, s raft.SnapshotStore, index uint64) string {
	t.Helper()
	sink := beginSnapshot(t, s, index)
	testutil.Must(t, sink.Close())
	return sink.ID()
}

func indexes(t *testing.T, s raft.SnapshotStore) []uint64 {
	t.Helper()
	list, err := s.List()
	testutil.Must(t, err)
	got := []uint64{}
	for _, m := range list {
		got = append(got, m.Index)
	}
	return got
}

func TestAFlippedBitInASnapshotIsFoundAtTheStart(t *testing.T) {
	rng, dir := newRand(t), t.TempDir()
	s := openSnapshots(t, dir)
	id := takeSnapshot(t, s, 1000)
	for _, name := range []string{"meta.json", "state.bin"} {
		path := filepath.Join(dir, "groups", "001", "snapshots", id, name)
		content, err := os.ReadFile(path)
		testutil.Must(t, err)
		for range 100 {
			damaged, at := flipBit(rng, content)
			testutil.Must(t, os.WriteFile(path, damaged, 0o600))
			if err := s.Repair(0, 0); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s, byte %d: got %v, want ErrDamaged", name, at, err)
			}
		}
		testutil.Must(t, os.WriteFile(path, content, 0o600))
		if err := s.Repair(0, 0); err != nil {
			t.Errorf("the intact %s: %v", name, err)
		}
	}
}

func TestUnfinishedSnapshotsAreRemovedAtTheStart(t *testing.T) {
	dir := t.TempDir()
	s := openSnapshots(t, dir)
	takeSnapshot(t, s, 100)
	beginSnapshot(t, s, 200)
	for _, want := range []int{2, 1} {
		if all, err := os.ReadDir(filepath.Join(dir, "groups", "001", "snapshots")); len(all) != want || err != nil {
			t.Errorf("%d directories, want %d: %v", len(all), want, err)
		}
		s = openSnapshots(t, dir)
	}
	if got := indexes(t, s); !slices.Equal(got, []uint64{100}) {
		t.Errorf("snapshots %v are left, want only 100", got)
	}
}

func TestADamagedSnapshotStaysUntilItIsReplaced(t *testing.T) {
	dir := t.TempDir()
	s := openSnapshots(t, dir)
	id := takeSnapshot(t, s, 100)
	testutil.Must(t, os.WriteFile(filepath.Join(dir, "groups", "001", "snapshots", id, "state.bin"), []byte("the state of a sharp"), 0o600))
	if _, _, err := s.Open(id); !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v, want ErrDamaged", err)
	}
	if got := indexes(t, s); len(got) > 0 || s.DamagedCount() != 1 {
		t.Errorf("snapshots %v are listed, and %d are damaged; want none and 1", got, s.DamagedCount())
	}
	if err := openSnapshots(t, dir).Repair(0, 0); !errors.Is(err, ErrDamaged) {
		t.Errorf("a restart does not notice that the data is lost: %v", err)
	}
	// The name of a snapshot is its term, its index and the time in milliseconds.
	testutil.Eventually(t, "the next one gets another name", func() bool { return !strings.HasSuffix(id, fmt.Sprint(time.Now().UnixMilli())) })
	takeSnapshot(t, s, 100)
	if err := openSnapshots(t, dir).Repair(0, 0); err != nil {
		t.Errorf("a restart with the new snapshot: %v", err)
	}
	if moved, _ := filepath.Glob(filepath.Join(dir, "damaged", "*", "groups", "001", "snapshots", id)); len(moved) != 1 {
		t.Error("the damaged snapshot was not moved aside")
	}
}

func TestAnOlderSnapshotIsEnoughIfTheLogContinuesFromIt(t *testing.T) {
	for _, test := range []struct {
		name        string
		damage      []int // indexes of the damaged snapshots
		first, last uint64
		want        []uint64 // those that are left; nil if data is lost
	}{
		{"none", nil, 0, 0, []uint64{200, 100}},
		{"the spare", []int{100}, 0, 0, []uint64{200, 100}}, // nobody looks at its state
		{"the newest, and the log continues from the older", []int{200}, 101, 200, []uint64{100}},
		{"the newest, and the log has a gap", []int{200}, 102, 300, nil},
		{"the newest, and the log ends before it", []int{200}, 50, 199, nil},
		{"the newest, without a log", []int{200}, 0, 0, nil},
		{"none, but the log starts after a gap", nil, 202, 300, nil},
		{"both, and the log is complete", []int{100, 200}, 1, 300, []uint64{}},
		{"both, and the log lacks its first entry", []int{100, 200}, 2, 300, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			s := openSnapshots(t, dir)
			ids := map[int]string{100: takeSnapshot(t, s, 100), 200: takeSnapshot(t, s, 200)}
			for _, index := range test.damage {
				state := filepath.Join(dir, "groups", "001", "snapshots", ids[index], "state.bin")
				testutil.Must(t, os.WriteFile(state, []byte("the state of a sharp"), 0o600))
			}
			err := s.Repair(test.first, test.last)
			if lost := errors.Is(err, ErrDamaged); lost != (test.want == nil) || !lost && err != nil {
				t.Fatal(err)
			}
			if test.want == nil {
				if moved, _ := filepath.Glob(filepath.Join(dir, "damaged", "*")); moved != nil {
					t.Errorf("%v was moved, and may still be needed", moved)
				}
				return
			}
			if got := indexes(t, s); !slices.Equal(got, test.want) {
				t.Errorf("%v are left, want %v", got, test.want)
			}
		})
	}
}
