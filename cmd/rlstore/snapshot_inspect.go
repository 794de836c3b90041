package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/raftnode"
	"github.com/rlstore/rlstore/snapshot"
)

func newSnapshotInspect(a *app) *cobra.Command {
	return &cobra.Command{
		Use:         "inspect FILE",
		Short:       "Check a snapshot and list its policies and bucket counts",
		SuggestFor:  []string{"check", "list", "show", "verify"},
		Example:     "  rlstore snapshot inspect backup.snap",
		Annotations: offline,
		Args:        argsBetween(1, 1),
		RunE:        func(_ *cobra.Command, args []string) error { return runSnapshotInspect(a, args[0]) },
	}
}

// inspectSnapshot checks the snapshot in a file, and describes it.
func inspectSnapshot(f *os.File) (api.Snapshot, error) {
	s, err := raftnode.InspectSnapshot(f)
	var damage *snapshot.CorruptError
	switch {
	case err == nil:
		return s, nil
	case !errors.As(err, &damage):
		return s, fmt.Errorf("%s can't be restored: %w", f.Name(), err)
	case damage.Offset == 0:
		return s, fmt.Errorf("%s is not an rlstore snapshot", f.Name())
	}
	return s, fmt.Errorf("%s is damaged at byte %d; use another backup", f.Name(), damage.Offset)
}

func runSnapshotInspect(a *app, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	s, err := inspectSnapshot(f)
	if err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) {
		fmt.Fprintf(w, "saved %s UTC from cluster %s with %s\n",
			s.SavedAt.UTC().Format(time.DateTime), s.ClusterID, describe.Count(s.Shards, "shard", "shards"))
		writeRow(w, "POLICY", "BUCKETS")
		for _, p := range s.Policies {
			writeRow(w, p.Name, p.Buckets)
		}
		if s.OtherBuckets > 0 {
			writeRow(w, "(deleted policies and inline limits)", s.OtherBuckets)
		}
	})
}
