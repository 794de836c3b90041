// Package backupcmd implements the backup and disaster recovery commands: snapshot and recover.
package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/backup"
	"github.com/rlstore/rlstore/snapshot"
)

// NewSnapshot returns the snapshot commands.
func NewSnapshot(a *cli.App) *cobra.Command {
	return cli.NewGroup("snapshot", "Back up and restore policies and buckets",
		newSave(a), newList(a), newInspect(a), newRestore(a))
}

func newSave(a *cli.App) *cobra.Command {
	var withTokens bool
	var confirmation cli.Confirmation
	cmd := &cobra.Command{
		Use:        "save FILE",
		Short:      "Save all policies and buckets to a file",
		SuggestFor: []string{"backup", "create", "rlstore backup"},
		Long: `Save all policies, overrides, bans and buckets to a file while the cluster keeps serving. The file also
contains open reservations and permits, and the hashes of the access tokens, so that they keep working
after a restore into a new cluster. To copy data to a cluster that must not accept them, add --tokens=false.

FILE is created or replaced only after the whole snapshot has arrived and passed a check. The command
refuses to replace a backup with an empty snapshot, or with a snapshot of another cluster. If FILE is -,
the snapshot goes to stdout and isn't checked.`,
		Example:     "  rlstore snapshot save backup.snap",
		Annotations: cli.NeedsRole(api.RoleAdmin, cli.ReadOnly),
		Args:        cli.ArgsBetween(1, 1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if cluster, err := c.Cluster(ctx); err == nil && health.Assess(&cluster).AwaitsRestore() {
				return fmt.Errorf("nothing was saved, because %s, and an empty snapshot could be mistaken for "+
					"the latest backup; see 'rlstore status'", api.AwaitsRestore)
			}
			download := c.SaveSnapshot
			if !withTokens {
				download = c.SaveSnapshotWithoutTokens
			}
			if args[0] == "-" {
				return download(ctx, a.Stdout)
			}
			old, _ := os.Stat(args[0])
			if old != nil && !old.Mode().IsRegular() {
				return cli.Usagef("%s is not a regular file; use a name such as backup.snap, or - for stdout", args[0])
			}
			if old != nil && a.CanAsk() { // scripts learn of it afterwards
				what := fmt.Sprintf("This replaces %s, from %s.", args[0], old.ModTime().UTC().Format(time.RFC3339))
				if err := a.Confirm(&confirmation, what); err != nil {
					return err
				}
			}
			s, err := saveSnapshot(ctx, download, args[0])
			if err != nil {
				return err
			}
			warnIfEmpty(a.Stderr, &s)
			if old != nil {
				fmt.Fprintln(a.Stderr, "replaced the existing file", args[0])
			}
			if s.UnconfirmedLeases > 0 {
				fmt.Fprintf(a.Stderr, "warning: the snapshot lacks the usage of %s, whose tokens stay unconfirmed after a "+
					"restore unless the leaseholders report them again. If you are moving to another cluster, "+
					"stop all edges and Go clients, and save again.\n",
					describe.Count(s.UnconfirmedLeases, "open lease", "open leases"))
			}
			return a.Print(s, func(w io.Writer) { fmt.Fprintf(w, "saved %s to %s\n", snapshotSummary(&s), args[0]) })
		}),
	}
	cmd.Flags().BoolVar(&withTokens, "tokens", true, "include the hashes of the access tokens")
	confirmation.Register(cmd)
	return cmd
}

func isEmpty(s *api.Snapshot) bool { return len(s.Policies) == 0 && s.OtherBuckets == 0 }

func warnIfEmpty(w io.Writer, s *api.Snapshot) {
	if isEmpty(s) {
		fmt.Fprintf(w, "warning: the snapshot is empty, because cluster %s had no policies or buckets\n", s.ClusterID)
	}
}

// saveSnapshot downloads a snapshot to a temporary file, checks it, and renames it to file.
func saveSnapshot(ctx context.Context, download func(context.Context, io.Writer) error,
	file string) (s api.Snapshot, err error) {
	ctx, stop := cli.UntilSignal(ctx) // so that Ctrl-C removes the temporary file
	defer stop()
	f, err := os.CreateTemp(filepath.Dir(file), filepath.Base(file)+".incomplete-*")
	if err != nil {
		return s, fmt.Errorf("can't create %s: %w", file, errors.Unwrap(err))
	}
	defer os.Remove(f.Name()) // fails after the rename
	defer f.Close()
	if err := errors.Join(download(ctx, f), f.Sync()); err != nil {
		return s, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return s, err
	}
	if s, err = backup.Inspect(f); err != nil {
		return s, fmt.Errorf("the snapshot failed its check and was deleted; "+
			"try again with a CLI version as recent as the cluster's: %w", err)
	}
	if err := checkReplacement(file, &s); err != nil {
		return s, fmt.Errorf("%s was not replaced, because %w; choose another name, or move the file", file, err)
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

// checkReplacement returns an error if replacing file with s could destroy the only backup of a lost cluster.
func checkReplacement(file string, s *api.Snapshot) error {
	if info, err := os.Stat(file); err != nil || info.Size() == 0 {
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return fmt.Errorf("it can't be checked: %w", err)
	}
	defer f.Close()
	old, err := backup.Inspect(f)
	isValid := err == nil
	switch {
	case isValid && isEmpty(&old):
		return nil
	case isEmpty(s):
		return errors.New("the new snapshot is empty, so the cluster may have lost its data")
	case isValid && old.ClusterID != s.ClusterID:
		return fmt.Errorf("it is from another cluster, %s", old.ClusterID)
	}
	return nil
}

// snapshotSummary summarizes a snapshot, such as "3 policies and 12 buckets".
func snapshotSummary(s *api.Snapshot) string {
	buckets, bans := s.OtherBuckets, 0
	for _, p := range s.Policies {
		buckets, bans = buckets+p.Buckets, bans+p.Bans
	}
	parts := []string{
		describe.Count(len(s.Policies), "policy", "policies"), describe.Count(buckets, "bucket", "buckets"),
	}
	if bans > 0 {
		parts = append(parts, describe.Count(bans, "ban", "bans"))
	}
	if len(s.Tokens) > 0 {
		parts = append(parts, describe.Count(len(s.Tokens)-len(s.SkippedTokens), "access token", "access tokens"))
	}
	return describe.And(parts)
}

func newInspect(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "inspect FILE",
		Short:       "Check a snapshot and list its policies and bucket counts",
		SuggestFor:  []string{"check", "show", "verify"},
		Example:     "  rlstore snapshot inspect backup.snap",
		Annotations: cli.Traits(cli.Offline),
		Args:        cli.ArgsBetween(1, 1),
		RunE:        func(_ *cobra.Command, args []string) error { return runInspect(a, args[0]) },
	}
}

// inspectSnapshot checks the snapshot in a file, and describes it.
func inspectSnapshot(f *os.File) (api.Snapshot, error) {
	s, err := backup.Inspect(f)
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

// openSnapshot doesn't accept standard input, because a snapshot is read more than once.
func openSnapshot(file string) (*os.File, error) {
	if file == "-" {
		return nil, cli.Usagef("can't read a snapshot from standard input; save it to a file first")
	}
	return os.Open(file)
}

func runInspect(a *cli.App, file string) error {
	f, err := openSnapshot(file)
	if err != nil {
		return err
	}
	defer f.Close()
	s, err := inspectSnapshot(f)
	if err != nil {
		return err
	}
	return a.Print(s, func(w io.Writer) {
		fmt.Fprintf(w, "saved %s from cluster %s with %s\n",
			s.SavedAt.UTC().Format(time.RFC3339), s.ClusterID, describe.Count(s.Shards, "shard", "shards"))
		if len(s.Tokens) > 0 {
			fmt.Fprintln(w, "access tokens:", strings.Join(s.Tokens, ", "))
		}
		for _, p := range s.Policies {
			if p.Bans > 0 {
				fmt.Fprintf(w, "policy %s has %s\n", p.Name, describe.Count(p.Bans, "ban", "bans"))
			}
		}
		cli.WriteRow(w, "POLICY", "BUCKETS")
		for _, p := range s.Policies {
			cli.WriteRow(w, p.Name, p.Buckets)
		}
		if s.OtherBuckets > 0 {
			cli.WriteRow(w, "(deleted policies and inline limits)", s.OtherBuckets)
		}
	})
}
