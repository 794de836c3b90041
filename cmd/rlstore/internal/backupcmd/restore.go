package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/util/safetext"
)

type restoreOptions struct {
	cli.Confirmation
	force  bool
	backup string
}

func newRestore(a *cli.App) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore [FILE]",
		Short: "Restore the policies and buckets from a snapshot",
		Long: `Restore the policies and buckets from a snapshot into a new cluster, with any number of nodes and shards.
Time elapsed since the snapshot is taken into account, so buckets will have refilled, and overrides, blocks and
reservations may have expired. With --backup instead of FILE, a node reads the snapshot from its --backup-to.

If the snapshot is from another cluster, its access tokens are added, except those that have expired,
were revoked in this cluster, or have a name that is already in use. A token added by an earlier restore is revoked
if the snapshot lists it as revoked. Tokens created in this cluster are always kept.

With --force, the command replaces all policies and buckets in a cluster that is already in use, keeping its nodes.
The current data is saved first, and the command prints how to undo the restore. If the cluster can't save a
backup, the command saves a snapshot in the current directory, or else in the temporary directory.

A restore never changes cluster settings, but the command lists any that differ from the snapshot.
If the command fails, nothing has changed, unless it reports that the outcome is unknown.`,
		Example: `  rlstore snapshot restore backup.snap
  rlstore snapshot restore backup.snap --force`,
		Annotations: cli.NeedsRole(api.RoleAdmin),
		Args:        cli.ArgsBetween(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 1 && o.backup == "":
				return restoreFile(cmd.Context(), a, &o, args[0])
			case len(args) == 0 && o.backup != "":
				return runRestore(cmd.Context(), a, &o, "those of "+o.backup, client.Restore{Backup: o.backup})
			}
			return cli.Usagef("give either a FILE, or --backup with a name from 'rlstore snapshot list'")
		},
	}
	o.Register(cmd)
	cmd.Flags().BoolVar(&o.force, "force", false, "replace all policies and buckets in the cluster")
	cmd.Flags().StringVar(&o.backup, "backup", "", "`name` of a backup that 'rlstore snapshot list' shows")
	return cmd
}

func restoreFile(ctx context.Context, a *cli.App, o *restoreOptions, file string) error {
	f, err := openSnapshot(file)
	if err != nil {
		return err
	}
	defer f.Close()
	stop := showProgress(ctx, a.Stderr, func(context.Context) string { return "checking " + file })
	s, err := inspectSnapshot(f)
	stop()
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	content := fmt.Sprintf("%s, saved %s", snapshotSummary(&s), s.SavedAt.UTC().Format(time.RFC3339))
	return runRestore(ctx, a, o, content, client.Restore{File: io.NewSectionReader(f, 0, size)})
}

// runRestore asks before it replaces anything with content, and reports the result.
func runRestore(ctx context.Context, a *cli.App, o *restoreOptions, content string, r client.Restore) error {
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	if o.force {
		what := "This replaces all policies and buckets in the cluster with " + content + "."
		if err := a.Confirm(&o.Confirmation, what); err != nil {
			return err
		}
	}
	defer a.ExplainInterrupt("the cluster has either all of the snapshot, or its own data. " +
		"'rlstore status' shows a restore that is unfinished; it is safe to restore again with --force")()
	r.Force = o.force
	r.NeedsBackup = o.force && savesBackups(ctx, c)
	if o.force && !r.NeedsBackup {
		if err := saveLocally(ctx, a, o, c); err != nil {
			return err
		}
	}
	s, err := restoreWithProgress(ctx, a.Stderr, c, r)
	if errors.Is(err, client.ErrConflict) && strings.Contains(err.Error(), api.NoBackupFirst) {
		fmt.Fprintln(a.Stderr, strings.TrimPrefix(err.Error(), "rlstore: "))
		if err := saveLocally(ctx, a, o, c); err != nil {
			return err
		}
		r.NeedsBackup = false
		s, err = restoreWithProgress(ctx, a.Stderr, c, r)
	}
	if err != nil {
		return err
	}
	if s.PreviousBackup != "" {
		explainUndo(a.Stderr, "--backup "+s.PreviousBackup)
	}
	warnIfEmpty(a.Stderr, &s)
	reportSettings(a.Stderr, s.SkippedSettings)
	reportTokens(a.Stderr, &s)
	if len(s.Tokens) == 0 && a.HasToken() && !o.force && o.backup == "" {
		fmt.Fprintln(a.Stderr, "This snapshot has no access tokens. Create new ones with 'rlstore token create', "+
			"and save future snapshots without --tokens=false.")
	}
	return a.Print(s, func(w io.Writer) { fmt.Fprintf(w, "restored %s\n", snapshotSummary(&s)) })
}

// savesBackups reports whether every reachable node has a destination that holds a backup of this cluster.
func savesBackups(ctx context.Context, c *client.Client) bool {
	cluster, err := c.Cluster(ctx)
	hasNone := func(n api.ClusterNode) bool { return n.Reachable && (n.Backups == nil || n.Backups.Last == nil) }
	return err == nil && !slices.ContainsFunc(cluster.Nodes, hasNone)
}

// saveLocally saves the data that a restore is about to replace. Only a user at a terminal can proceed without it.
func saveLocally(ctx context.Context, a *cli.App, o *restoreOptions, c *client.Client) error {
	file := "before-restore-" + time.Now().UTC().Format("20060102T150405.000Z") + ".snap"
	s, err := saveSnapshot(ctx, c.SaveSnapshot, file)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) { // as in a container
		file = filepath.Join(os.TempDir(), file)
		s, err = saveSnapshot(ctx, c.SaveSnapshot, file)
	}
	switch {
	case err == nil && isEmpty(&s):
		return os.Remove(file)
	case err == nil:
		explainUndo(a.Stderr, safetext.ShellWord(file))
		return nil
	case o.Yes:
		return fmt.Errorf("%s, so nothing was changed; to restore anyway, run the command in a terminal "+
			"without --yes: %w", api.NoBackupFirst, err)
	}
	return a.Confirm(&o.Confirmation, fmt.Sprintf("%s: %v\nThis restore can't be undone.", api.NoBackupFirst, err))
}

func explainUndo(w io.Writer, source string) {
	fmt.Fprintf(w, "The previous data was backed up. To undo this restore, run:\n"+
		"  rlstore snapshot restore %s --force\n", source)
}

// reportSettings names the settings that a restore has not brought along, and the commands that set them.
func reportSettings(w io.Writer, skipped []api.SkippedSetting) {
	if len(skipped) > 0 {
		fmt.Fprintln(w, "A restore doesn't change settings. These were different when the snapshot was saved:")
	}
	for _, s := range skipped {
		fmt.Fprintf(w, "  %s was %s, and is %s here; %s\n", s.Name, s.Saved, s.Current, settingAdvice(s))
	}
}

func settingAdvice(s api.SkippedSetting) string {
	command := "cluster set " + s.Name + " " + s.Saved
	switch {
	case s.Name == "shards":
		return shardsAdvice(s)
	case s.Name == "webhook-url" && s.Saved != api.WebhookOff:
		command = "cluster set webhook-url URL"
	case s.Name == "enforcement":
		command = "cluster enforcement " + s.Saved
	case s.Name == "auth":
		command = "auth enable"
	}
	return fmt.Sprintf("to change it, run 'rlstore %s'", command)
}

// shardsAdvice says what follows from another number of shards. Fewer can also separate keys that were together.
func shardsAdvice(s api.SkippedSetting) string {
	const batches = "an atomic batch can now fail with cross-shard unless its keys have the same {tag}"
	saved, _ := strconv.Atoi(s.Saved)
	switch current, _ := strconv.Atoi(s.Current); {
	case current > saved:
		return batches + ".\n    A tag or a pool has a smaller share of bucket-memory and max_keys, and new keys beyond it are billed to (overflow)." +
			"\n    Raise those limits, or restore into a new cluster that was started with --shards " + s.Saved
	case current > 1:
		return batches + ".\n    For more shards, run 'rlstore cluster split --to " + s.Saved + "'"
	}
	return "to change it, run 'rlstore cluster split --to " + s.Saved + "'"
}

var skipReasonTexts = map[api.SkipReason]string{
	api.SkipRevoked:   "they were revoked",
	api.SkipExpired:   "they have expired",
	api.SkipNameInUse: "other tokens have their names",
}

// reportTokens says what a restore has done with access tokens.
func reportTokens(w io.Writer, s *api.Snapshot) {
	list := func(what string, names []string) {
		if len(names) > 0 {
			fmt.Fprintf(w, "These access tokens %s: %s\n", what, strings.Join(names, ", "))
		}
	}
	skipped := func(name string) bool { return slices.Contains(s.SkippedTokens, name) }
	list("are valid now; if you have revoked one since the snapshot was saved, revoke it again",
		slices.DeleteFunc(slices.Clone(s.Tokens), skipped))
	byReason := map[string][]string{}
	for _, name := range s.SkippedTokens {
		reason := skipReasonTexts[s.SkipReasons[name]]
		byReason[reason] = append(byReason[reason], name)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		list("were not restored, because "+reason, byReason[reason])
	}
	list("from an earlier restore no longer work, because the snapshot lists them as revoked", s.RevokedTokens)
}
