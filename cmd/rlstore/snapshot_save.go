package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/raftnode"
)

func newSnapshotSave(a *app) *cobra.Command {
	return &cobra.Command{
		Use:        "save FILE",
		Short:      "Save all policies and buckets to a file",
		SuggestFor: []string{"backup", "create", "rlstore backup"},
		Long: `Save all policies, overrides and buckets to a file while the cluster keeps serving. The file also
contains open reservations and permits, but no access tokens.

FILE is created or replaced only after the whole snapshot has arrived and passed a check. If FILE is -,
the snapshot goes to stdout and isn't checked.`,
		Example:     "  rlstore snapshot save backup.snap",
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		RunE: a.withClient(func(ctx context.Context, c *client.Client, args []string) error {
			if args[0] == "-" {
				return c.SaveSnapshot(ctx, a.stdout)
			}
			_, notFound := os.Stat(args[0])
			s, err := saveSnapshot(ctx, c, args[0])
			if err != nil {
				return err
			}
			if notFound == nil {
				fmt.Fprintln(a.stderr, "replaced the existing file", args[0])
			}
			return a.print(s, func(w io.Writer) { fmt.Fprintf(w, "saved %s to %s\n", snapshotSummary(&s), args[0]) })
		}),
	}
}

// saveSnapshot downloads a snapshot to a temporary file, checks it, and renames it to file.
func saveSnapshot(ctx context.Context, c *client.Client, file string) (s api.Snapshot, err error) {
	ctx, stop := untilSignal(ctx) // so that Ctrl-C removes the temporary file
	defer stop()
	f, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".incomplete-*")
	if err != nil {
		return s, fmt.Errorf("can't create %s: %w", file, errors.Unwrap(err))
	}
	defer os.Remove(f.Name()) // fails after the rename
	defer f.Close()
	if err := errors.Join(c.SaveSnapshot(ctx, f), f.Sync()); err != nil {
		return s, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return s, err
	}
	if s, err = raftnode.InspectSnapshot(f); err != nil {
		return s, fmt.Errorf("the snapshot failed its check and was deleted; "+
			"try again with a CLI version as recent as the cluster's: %w", err)
	}
	if err := os.Rename(f.Name(), file); err != nil {
		return s, err
	}
	if dir, err := os.Open(filepath.Dir(file)); err == nil {
		_ = dir.Sync() // makes the rename durable; some file systems don't support it
		dir.Close()
	}
	return s, nil
}

// snapshotSummary summarizes a snapshot, such as "3 policies and 12 buckets".
func snapshotSummary(s *api.Snapshot) string {
	buckets := s.OtherBuckets
	for _, p := range s.Policies {
		buckets += p.Buckets
	}
	return fmt.Sprintf("%s and %s",
		describe.Count(len(s.Policies), "policy", "policies"), describe.Count(buckets, "bucket", "buckets"))
}
