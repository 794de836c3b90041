package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
)

type restoreOptions struct {
	confirmation
	force bool
}

func newSnapshotRestore(a *app) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore the policies and buckets from a snapshot",
		Long: `Restore the policies and buckets from a snapshot into a new cluster, with any number of nodes and shards.
Buckets have as many tokens as when the snapshot was saved.

With --force, this replaces all policies and buckets in a cluster already in use. Access tokens, nodes and settings
stay as they are. If the command fails, nothing has changed, unless it says that the outcome is unknown.`,
		Example: `  rlstore snapshot restore backup.snap
  rlstore snapshot restore backup.snap --force`,
		Annotations: needs(api.RoleAdmin),
		Args:        argsBetween(1, 1),
		RunE:        func(cmd *cobra.Command, args []string) error { return runSnapshotRestore(cmd, a, &o, args[0]) },
	}
	o.register(cmd)
	cmd.Flags().BoolVar(&o.force, "force", false, "replace all policies and buckets in the cluster")
	return cmd
}

func runSnapshotRestore(cmd *cobra.Command, a *app, o *restoreOptions, file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	s, err := inspectSnapshot(f)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	c, err := a.connect(cmd.Context())
	if err != nil {
		return err
	}
	if o.force {
		what := fmt.Sprintf("This replaces all policies and buckets in the cluster with %s, saved %s UTC.",
			snapshotSummary(&s), s.SavedAt.UTC().Format(time.DateTime))
		if err := a.confirm(&o.confirmation, what); err != nil {
			return err
		}
	}
	if s, err = c.RestoreSnapshot(cmd.Context(), f, size, o.force); err != nil {
		return err
	}
	return a.print(s, func(w io.Writer) { fmt.Fprintf(w, "restored %s\n", snapshotSummary(&s)) })
}
