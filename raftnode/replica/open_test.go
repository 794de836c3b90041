package replica

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

func TestALogMustContinueFromTheSnapshot(t *testing.T) {
	for _, tc := range []struct {
		name                  string
		snapshot, first, last uint64 // indexes; 0 is none
		kept                  uint64 // the last index afterwards
		err                   error
	}{
		{"no snapshot", 0, 1, 50, 50, nil},
		{"log ends before the snapshot", 100, 1, 50, 0, nil},
		{"log ends with the snapshot", 50, 1, 50, 50, nil},
		{"log ends after the snapshot", 30, 1, 50, 50, nil},
		{"log starts right after the snapshot", 30, 31, 50, 50, nil},
		{"log starts after a gap", 30, 32, 50, 50, disk.ErrDamaged},
		{"log lacks its first entry", 0, 2, 50, 50, disk.ErrDamaged},
		{"no log", 100, 0, 0, 0, nil},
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
				testutil.Must(t, store.StoreLogs(commands(tc.first, tc.last)))
			}
			m := StateMachine{LoadSnapshot: func(io.Reader) error { return nil }}
			if _, err := startFromSnapshot(store, snaps, m); !errors.Is(err, tc.err) {
				t.Errorf("got %v, want %v", err, tc.err)
			}
			if last, err := store.LastIndex(); err != nil || last != tc.kept {
				t.Errorf("last index %d, %v; want %d", last, err, tc.kept)
			}
		})
	}
}

func TestMessagesOfTheRaftLibraryAreForDebugging(t *testing.T) {
	for level, want := range map[slog.Level]string{
		slog.LevelDebug: `level=DEBUG msg="[ERROR] transport: failed: peer=n2" shard=3`,
		slog.LevelInfo:  "",
	} {
		var out bytes.Buffer
		l := libraryLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level})).With("shard", 3))
		l.Debug("too verbose")
		l.Named("transport").Error("failed", "peer", "n2")
		_, got, _ := strings.Cut(strings.TrimSpace(out.String()), " ") // without the time
		testutil.Equal(t, "the log at level "+level.String(), got, want)
	}
}
