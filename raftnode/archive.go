package raftnode

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/archive"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
)

// newArchive returns nil if the node saves no backups by itself.
func (n *Node) newArchive() *archive.Archive {
	if n.cfg.BackupTo == "" {
		return nil
	}
	return archive.New(archive.Config{
		To: n.cfg.BackupTo, Interval: n.cfg.BackupInterval, Keep: n.cfg.BackupKeep, Node: n.Name(),
		Cluster: n.clusterForArchive, Save: n.Backups.SaveChecked, Logger: n.logger,
	})
}

func (n *Node) clusterForArchive() (c archive.Cluster, ok bool) {
	catalog, err := n.groups.Catalog()
	view, members := n.CatalogView(), n.peers.Members()
	if err != nil || view.ClusterID == "" || n.removalBegun(n.self.ID) {
		return c, false
	}
	now := catalog.TimeOfDay(n.cfg.WallClock())
	c = archive.Cluster{
		Now: time.Unix(0, now.Estimate), IsUnconfirmed: !now.IsAgreed, Lead: time.Duration(now.Estimate - now.Passed),
		ID: view.ClusterID, HasPolicies: view.PolicyCount() > 0,
		HasBuckets: slices.ContainsFunc(n.groups.Shards(), func(s *group.Shard) bool { return s.Machine.Stats().Buckets > 0 }),
		Rank:       slices.IndexFunc(members, func(m member.Member) bool { return m.ID == n.self.ID }), Nodes: len(members),
		LastRestore: view.LastRestoreID, Revision: view.Revision,
	}
	if view.CreatedAt != 0 && view.LastRestoreID == 0 {
		c.NewSince = time.Unix(view.CreatedAt, 0)
	}
	return c, true
}

var (
	errAwaitsRestore = api.NewProblem(api.NoLeader, api.LacksPolicies+" and tokens: "+api.AwaitsRestore+
		", because it is empty and has found another cluster's backups. Restore one; "+
		"'rlstore status' shows how, with the root token if there is one")
	errLooksForBackups = api.NewProblem(api.NoLeader,
		api.LacksPolicies+" and tokens yet, because it is looking for backups; if this lasts, 'rlstore status' says why")
)

// CheckDataLoss returns a problem if the cluster may have lost its policies and tokens. It must not call one unknown
// then, because callers would drop their on_unavailable settings.
func (n *Node) CheckDataLoss() error {
	view := n.CatalogView()
	if view.PolicyCount() > 0 || view.LastRestoreID != 0 {
		return nil
	}
	if n.Archive != nil && n.Archive.IsLooking() {
		return errLooksForBackups
	}
	if n.Archive != nil && n.Archive.Status().AwaitsRestore {
		return errAwaitsRestore
	}
	for _, m := range n.peers.Others() { // they may have other destinations
		s, _ := n.peers.Status(m.ID)
		if s.Backups != nil && s.Backups.AwaitsRestore {
			return errAwaitsRestore
		}
	}
	return nil
}

func (n *Node) restoreWarning() string {
	if n.Archive == nil {
		return ""
	}
	return n.Archive.RestoreWarning()
}
