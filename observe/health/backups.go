package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// backupStatuses returns those of the nodes that respond and have a destination.
func (r *Report) backupStatuses() (list []*api.BackupStatus) {
	for _, n := range r.Nodes {
		if n.Backups != nil {
			list = append(list, n.Backups)
		}
	}
	return list
}

// BackupSummary says how old the last backup is. It is empty if no node saves any.
func (r *Report) BackupSummary() string {
	all := r.backupStatuses()
	if all == nil {
		return ""
	}
	saved := slices.DeleteFunc(slices.Clone(all), func(s *api.BackupStatus) bool { return s.Last == nil })
	if len(saved) == 0 {
		return fmt.Sprintf("No backup of this cluster is known at %s. Nodes save none while there is no policy.", all[0].Destination)
	}
	newest := slices.MaxFunc(saved, func(a, b *api.BackupStatus) int { return a.Last.SavedAt.Compare(b.Last.SavedAt) })
	return fmt.Sprintf("The last backup was saved to %s %s ago.", newest.Destination, describe.DurationMS(newest.AgeMS/1000*1000))
}

// afterGradualLoss is the advice for empty nodes that have found their cluster before its last member lost its data, too. They
// can't tell that from a member that is only out of reach, so they wait for it forever.
const afterGradualLoss = "If no node has its data any more, not even in damaged/, " +
	"stop them all, empty all data directories, and start them again"

// AdviseOnLoss says what to do if no node seems to have the data of a shard.
func AdviseOnLoss(hasDamagedFiles bool) string {
	if hasDamagedFiles {
		return "Damaged files were set aside, and may be the last copy, so keep all data directories. " +
			"Start any node that is down; if none has the data, see \"Use files that were set aside\" in docs/repair.md"
	}
	return afterGradualLoss
}

// A Loss is what suggests that a cluster has started anew, because all nodes of another have lost their data.
type Loss struct {
	Warning  string
	Commands []string // one for each other cluster, the newest backup first
	Command  string   // the same as lines, with all but the first indented
}

// PossibleLoss returns nil unless the cluster is new, and has found the backups of another.
func (r *Report) PossibleLoss() *Loss {
	found := slices.DeleteFunc(r.backupStatuses(), func(s *api.BackupStatus) bool { return s.OfOtherCluster == nil })
	if len(found) == 0 {
		return nil
	}
	var backups []api.Backup
	force := ""
	for _, s := range found {
		backups = append(backups, *s.OfOtherClusters...)
		if s.RestoreNeedsForce {
			force = " --force"
		}
	}
	slices.SortStableFunc(backups, func(a, b api.Backup) int { return b.SavedAt.Compare(a.SavedAt) })
	loss, seen := new(Loss), map[string]bool{}
	for _, b := range backups {
		if !seen[b.ClusterID] {
			loss.Commands = append(loss.Commands, "rlstore snapshot restore --backup "+b.Name+force)
		}
		seen[b.ClusterID] = true
	}
	loss.Command = strings.Join(loss.Commands, "\n  ")
	newest := slices.MaxFunc(found, func(a, b *api.BackupStatus) int {
		return a.OfOtherCluster.SavedAt.Compare(b.OfOtherCluster.SavedAt)
	})
	loss.Warning = fmt.Sprintf("This cluster is new, but %s has backups of another cluster. If all nodes have lost their "+
		"data, restore the newest one, from %s:", newest.Destination, backups[0].SavedAt.Format(time.RFC3339))
	if len(seen) > 1 {
		loss.Warning = fmt.Sprintf("This cluster is new, but %s has backups of %d other clusters. The newest may be "+
			"a stale copy from a drill; 'rlstore snapshot list' shows each cluster's history. "+
			"If all nodes have lost their data, run one of these:", newest.Destination, len(seen))
	}
	if r.AwaitsRestore() {
		loss.Warning = "Takes fail as in an outage until you restore a backup. Apply a policy only to start anew, " +
			"without the old access tokens, overrides and usage. " + loss.Warning
	}
	return loss
}

// AwaitsRestore reports whether takes fail because the cluster is empty, and has found the backups of another.
func (r *Report) AwaitsRestore() bool {
	return slices.ContainsFunc(r.backupStatuses(), func(s *api.BackupStatus) bool { return s.AwaitsRestore })
}
