package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/observe/health"
)

// NewStatus returns the status command.
func NewStatus(a *cli.App) *cobra.Command {
	var verbose bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health and nodes",
		SuggestFor: []string{
			"health", "info", "list", "ls", "member", "members", "rlstore node list", "nodes", "peers",
		},
		Long: `Show whether the cluster is healthy, what to do if it isn't, and a row for each node. If a
shard is overloaded, the command reports whether a single key is the cause and suggests a remedy.

A cluster is degraded if it works but needs attention, for example because a node is down. It
is unhealthy if it can't decide takes. If a node hangs or loses power, it takes about three
seconds to show as unreachable.

Exit codes: 0 healthy, 1 degraded, unhealthy or waiting for a restore, 11 no node responds.`,
		Example: `  rlstore status
  rlstore status -o json`,
		Annotations: cli.NeedsRole(api.RoleRead),
		Args:        cli.ArgsBetween(0, 0),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			return runStatus(ctx, a, c, verbose)
		}),
	}
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "also show each shard's replicas")
	return cmd
}

// settleTime is how long status waits for an election, or for the leaders to reach a node that has restarted.
const settleTime = 2500 * time.Millisecond

func runStatus(ctx context.Context, a *cli.App, c *client.Client, verbose bool) error {
	var cluster api.Cluster
	var err error
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if cluster, err = readCluster(ctx, c, api.RoleRead); err != nil {
			return err
		}
		if health.Stable(&cluster) || time.Since(began) > settleTime {
			break
		}
	}
	h := health.Assess(&cluster)
	err = a.Print(h, func(w io.Writer) { writeStatus(w, h) })
	if verbose && !a.WantsJSON() && err == nil {
		// A separate table, so that it doesn't widen the columns of the first one.
		fmt.Fprintf(a.Stdout, "\ncluster %s, slot map %d, seen by %s\n", h.ClusterID, h.SlotMap.Version, h.NodeID)
		err = a.Print(nil, func(w io.Writer) { writeShards(w, &cluster) })
	}
	if err == nil && !h.Healthy {
		return cli.ErrReported
	}
	return err
}

func writeStatus(w io.Writer, h *health.Report) {
	if h.Healthy {
		fmt.Fprintln(w, "healthy:", h.Summary())
	} else {
		fmt.Fprintf(w, "%s: %s\n", h.Verdict(), strings.Join(h.Problems, "\n"))
	}
	if text := h.Tolerance(); text != "" {
		fmt.Fprintln(w, text)
	}
	if loss := h.PossibleLoss(); loss != nil {
		fmt.Fprintf(w, "\nwarning: %s\n  %s\n", loss.Warning, loss.Command)
	}
	fmt.Fprintln(w)
	header := []any{"NODE", "STATE", "SHARDS LED", "HTTP", "RAFT", "VERSION"}
	cli.WriteRow(w, append(header, placementCells(&h.Cluster, "ZONE", "SHARDS HELD")...)...)
	for _, n := range h.Nodes {
		if n.Reachable || !health.AwaitsApproval(&h.Cluster, n.ID) {
			writeNode(w, &h.Cluster, &n)
		}
	}
	for _, n := range h.Waiting {
		state := "waiting for approval"
		if hasNode(h.Nodes, n.ID) {
			state = "empty, waiting to replace the old " + n.ID
		}
		cli.WriteRow(w, n.ID, state, "", n.HTTP, n.Raft)
	}
	if h.ReplicationFactor != "" {
		fmt.Fprintf(w, "\nThe replication factor is %s.\n", h.ReplicationFactor)
	}
	if summary := h.BackupSummary(); summary != "" {
		fmt.Fprintf(w, "\n%s\n", summary)
	}
	if moves := h.Moves(); moves != nil {
		fmt.Fprintf(w, "\nIn progress:\n  %s\n", strings.Join(moves, "\n  "))
	}
	writeAdvice(w, h)
}

// placementCells returns the cells that only some clusters need.
func placementCells(c *api.Cluster, zone, held string) (cells []any) {
	if health.HasZones(c) {
		cells = append(cells, zone)
	}
	if c.ReplicationFactor != "" {
		cells = append(cells, held)
	}
	return cells
}

func shardList(ids []uint32) string {
	var names []string
	for _, id := range ids {
		names = append(names, describe.ShardID(id))
	}
	return strings.Join(names, ", ")
}

func writeNode(w io.Writer, c *api.Cluster, n *api.ClusterNode) {
	state := "unreachable"
	if n.Reachable {
		state = "reachable"
	}
	if n.Draining && !diskspace.CanStore(n.Host) { // a node with a full disk needs no restart
		state += ", low on disk space"
	} else if n.Draining {
		state += ", draining until restarted"
	}
	if n.Leaving {
		state += ", leaving"
	}
	switch {
	case health.Repairing(c, n.ID):
		state += ", repairing"
	case health.MayHaveLostEntries(c, n.ID), health.Behind(c, n.ID):
		state += ", catching up"
	case health.AwaitsVote(c, n.ID):
		state += ", no vote yet"
	}
	if n.FsyncIntervalMS > 0 {
		state += fmt.Sprintf(", fsync every %v", time.Duration(n.FsyncIntervalMS)*time.Millisecond)
	}
	cells := []any{n.ID, state, shardList(health.ShardsLedBy(c, n.ID)), n.HTTP, n.Raft, n.Version}
	cli.WriteRow(w, append(cells, placementCells(c, n.Zone, shardList(health.ShardsHeldBy(c, n.ID)))...)...)
}

// writeAdvice prints warnings, and the steps that are waiting for the operator.
func writeAdvice(w io.Writer, h *health.Report) {
	for _, n := range h.Waiting {
		switch {
		case !hasNode(h.Nodes, n.ID):
			fmt.Fprintf(w, "\nIf you recognize %s, let it join with 'rlstore cluster approve %[1]s'.\n", n.ID)
		case health.Reachable(&h.Cluster, n.ID):
			fmt.Fprintf(w, "\nTwo nodes are named %s. Give the new one a different --node-id, "+
				"or stop the old one and run 'rlstore cluster replace %[1]s'.\n", n.ID)
		}
	}
	if summary := h.WebhookSummary(); summary != "" {
		fmt.Fprintf(w, "\n%s\n", summary)
	}
	for _, warning := range append(h.Warnings(), h.Advice...) {
		fmt.Fprintf(w, "\n%s\n", warning)
	}
	writeDeletedPolicies(w, h.DeletedPolicies)
	if h.Healthy && h.Format.Newest > h.Format.Active {
		fmt.Fprintln(w, "\nAll nodes are upgraded. "+
			"Once you no longer need to roll back, run 'rlstore cluster finalize-upgrade'.")
	}
	if h.Enforcement == api.EnforcementShadow || h.Enforcement == api.EnforcementOff {
		fmt.Fprintf(w, "\n%s\n", describe.EnforcementWarning(h.Enforcement))
	}
}

// maxDeletedPolicies is how many deleted policies status names. The JSON output has all of them.
const maxDeletedPolicies = 10

func writeDeletedPolicies(w io.Writer, list []api.DeletedPolicy) {
	if len(list) == 0 {
		return
	}
	fmt.Fprintln(w, "\nDeleted policies still hold memory. If you no longer need their usage, free it:")
	for _, p := range list[:min(len(list), maxDeletedPolicies)] {
		kib := (p.MemoryBytes + 1023) >> 10
		fmt.Fprintf(w, "  rlstore policy delete %s --purge  # %d KiB\n", p.Name, kib)
	}
	if more := len(list) - maxDeletedPolicies; more > 0 {
		fmt.Fprintf(w, "  and %d more; see 'rlstore status -o json'\n", more)
	}
}

func writeShards(w io.Writer, c *api.Cluster) {
	slots := map[uint32][]string{}
	for _, r := range c.SlotMap.Ranges {
		slots[r.Shard] = append(slots[r.Shard], fmt.Sprintf("%d-%d", r.From, r.To))
	}
	cli.WriteRow(w, "SHARD", "SLOTS", "LEADER", "TERM", "REPLICA", "COMMIT", "APPLIED", "LAG")
	for _, s := range c.Shards {
		leader := cmp.Or(health.Leader(c, &s), "none")
		owned := cmp.Or(strings.Join(slots[s.ID], ","), "-")
		for _, m := range s.Members {
			replica := m.ID
			switch {
			case m.Repairing:
				replica += " (no vote, repairing)"
			case m.MayHaveLostEntries:
				replica += " (no vote, catching up)"
			case slices.Contains(s.MovingTo, m.ID):
				replica += " (no vote, arriving)"
			case slices.Contains(s.MovingFrom, m.ID):
				replica += " (leaving)"
			case !m.Voter:
				replica += " (no vote)"
			}
			if !health.Reachable(c, m.ID) { // its state is unknown
				cli.WriteRow(w, describe.ShardID(s.ID), owned, leader, s.Term, replica, "-", "-", "-")
				continue
			}
			cli.WriteRow(w, describe.ShardID(s.ID), owned, leader, s.Term,
				replica, m.CommitIndex, m.AppliedIndex, m.Lag)
		}
	}
}
