package replica

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

func TestALogThatEndsBeforeTheSnapshotIsDropped(t *testing.T) {
	for _, tc := range []struct {
		name           string
		snapshot, last uint64 // indexes; 0 is none
		kept           uint64 // last index after
	}{
		{"no snapshot", 0, 50, 50},
		{"log ends before the snapshot", 100, 50, 0},
		{"log ends with the snapshot", 50, 50, 50},
		{"log ends after the snapshot", 30, 50, 50},
		{"no log", 100, 0, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir, err := disk.Open(t.TempDir())
			testutil.Must(t, err)
			defer dir.Close()
			snaps, err := dir.OpenSnapshots(1, hclog.NewNullLogger())
			testutil.Must(t, err)
			if tc.snapshot > 0 {
				sink, err := snaps.Create(1, tc.snapshot, 1, raft.Configuration{}, 1, nil)
				testutil.Must(t, err)
				testutil.Must(t, sink.Close())
			}
			store := emptyLog(t)
			if tc.last > 0 {
				testutil.Must(t, store.StoreLogs(commands(1, tc.last)))
			}
			testutil.Must(t, reconcile(store, snaps))
			if last, err := store.LastIndex(); err != nil || last != tc.kept {
				t.Fatalf("last index %d, %v; want %d", last, err, tc.kept)
			}
		})
	}
}
