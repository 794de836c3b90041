package backupcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/recovery"
)

// NewRecover returns the recover command.
func NewRecover(a *cli.App) *cobra.Command {
	var o recovery.Options
	var dataDirs []string
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Create a new cluster from one node's data, after losing a majority of nodes",
		Long: `Create a new cluster from the data directory of a stopped node. Use it only if a majority
of the nodes will never come back. If they are only down, restart them instead to avoid losing data.

The new cluster starts with one member, which has all policies and buckets from the old
directory. You lose any changes that reached only other nodes. To see what would be recovered, run
the command without --yes.

With a replication factor, a node has only some of the shards, so add the directories of other nodes
with --from. The report says which shards are missing, and which nodes held them.

The old directories are never changed. For the full procedure, see
https://github.com/rlstore/rlstore/blob/main/docs/runbooks.md#lost-majority`,
		Example: `  rlstore recover --data-dir data
  rlstore recover --data-dir data --from n2-data --from n3-data --yes`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cli.ArgsBetween(0, 0),
		RunE: func(*cobra.Command, []string) error {
			if len(dataDirs) == 0 || dataDirs[0] == "" {
				return cli.Usagef("missing --data-dir")
			}
			o.DataDir, o.From = dataDirs[0], slices.Concat(dataDirs[1:], o.From)
			return runRecover(a, o)
		},
	}
	cmd.Flags().StringArrayVar(&dataDirs, "data-dir", nil,
		"data `directory` of the stopped node that starts the new cluster; additional ones are treated as --from")
	cmd.Flags().StringArrayVar(&o.From, "from", nil,
		"data `directory` of another stopped node; each shard comes from the directory with the most data; "+
			"can be repeated")
	cmd.Flags().StringVar(&o.To, "to", "", "new `directory` to create (default: --data-dir with -recovered appended)")
	cmd.Flags().BoolVarP(&o.Write, "yes", "y", false, "create the new cluster, instead of only showing a report")
	return cmd
}

func runRecover(a *cli.App, o recovery.Options) error {
	r, err := recovery.Recover(o)
	if err != nil {
		return err
	}
	err = a.Print(r, func(w io.Writer) {
		cli.WriteRow(w, "SHARD", "ENDS AT", "LAST CHANGE", "FROM", "HOLDS", "LOST")
		for i := range r.Groups {
			writeRecovered(w, &r.Groups[i])
		}
	})
	for _, d := range r.Damaged {
		fmt.Fprintf(a.Stderr, "damaged: %s\n", d)
	}
	for _, g := range r.Groups[1:] {
		writeMissing(a.Stderr, &g)
		if g.Outdated {
			fmt.Fprintf(a.Stderr, "Shard %d may be outdated: the node that used %s was removed or is no longer "+
				"assigned this shard. Add the directory of an assigned node with --from.\n", g.ID, g.From)
		}
	}
	if slices.ContainsFunc(r.Groups, func(g recovery.Group) bool { return g.Lost }) {
		fmt.Fprintln(a.Stderr,
			"If a shard has lost everything, look for it in the data directories of other nodes (--from), "+
				"or in damaged/:\n"+
				"https://github.com/rlstore/rlstore/blob/main/docs/repair.md#use-files-that-were-set-aside")
	}
	if r.Groups[0].Lost {
		fmt.Fprintln(a.Stderr, "The catalog is lost: apply all policies and overrides again. "+
			"The buckets keep their counts.\n"+
			"Check the settings bucket-memory and replication-factor.\n"+
			"If auth was on, it stays on: start the nodes with --root-token-file, and create new tokens.")
	}
	if len(r.Reverted) > 0 {
		fmt.Fprintf(a.Stderr, "The latest changes to these policies or their overrides are lost; repeat them: %s\n",
			strings.Join(r.Reverted, ", "))
	}
	if r.UnfinishedRestore {
		fmt.Fprintln(a.Stderr, "The last restore may not have reached all shards. "+
			"If one was in progress, repeat it in the new cluster with --force.")
	}
	fmt.Fprintln(a.Stderr, "Recent changes may be missing if they reached only the other nodes.")
	if o.Write {
		created := "Created "
		if slices.ContainsFunc(r.Groups, func(g recovery.Group) bool { return (g.Lost || g.Outdated) && g.AssignedNodes != nil }) {
			created += "an incomplete "
		}
		fmt.Fprintf(a.Stderr, created+`cluster %s in %s, with %s as its only member. Next:
  1. Keep the other old nodes stopped, and move their data directories away.
  2. Start %[3]s with its old flags, but with --data-dir %[2]s.
  3. Start the other nodes with empty data directories, and point --join at the raft address of %[3]s.
     If 'rlstore status' says that they are waiting for approval, run 'rlstore cluster approve' for each.
  4. Delete the old data once the new cluster works.
`, r.NewClusterID, r.NewDataDir, r.NodeID)
	} else {
		fmt.Fprintf(a.Stderr, "Nothing was written. "+
			"If a majority of the nodes (%s) is permanently lost, repeat the command with --yes.\n",
			strings.Join(r.Members, ", "))
	}
	return err
}

// writeMissing says where to look for a shard that none of the directories has.
func writeMissing(w io.Writer, g *recovery.Group) {
	switch {
	case g.Lost:
		fmt.Fprintf(w, "Shard %d is missing, so it starts empty.", g.ID)
	case g.Parent != 0:
		fmt.Fprintf(w, "Shard %d is missing, so it starts with what shard %d had before the split.", g.ID, g.Parent)
	default:
		return
	}
	if len(g.AssignedNodes) > 0 {
		fmt.Fprintf(w, " It was on %s; add the data directory of one of them with --from.", strings.Join(g.AssignedNodes, ", "))
	}
	fmt.Fprintln(w)
}

func writeRecovered(w io.Writer, g *recovery.Group) {
	name := describe.ShardID(g.ID)
	holds := describe.Count(g.Policies, "policy", "policies")
	if g.ID > 0 {
		holds = describe.Count(g.Buckets, "bucket", "buckets")
	}
	if g.Lost {
		cli.WriteRow(w, name, "-", "-", "-", "nothing", "everything")
		return
	}
	lastChange, lost := "-", "-"
	if !g.Time.IsZero() {
		lastChange = g.Time.Format(time.RFC3339)
	}
	if g.CutOff || g.Outdated {
		lost = fmt.Sprintf("entries after %d", g.Index)
	}
	cli.WriteRow(w, name, fmt.Sprintf("index %d, term %d", g.Index, g.Term), lastChange, g.From, holds, lost)
}
