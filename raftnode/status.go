package raftnode

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/observe/capacity"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// ownStatus returns what this node tells the others about itself.
func (n *Node) ownStatus() peers.Status {
	process, space := n.cfg.Health(), n.space.Load()
	var replicas []peers.ReplicaStatus
	for _, g := range n.groups.All() {
		replicas = append(replicas, g.ReplicaStatus())
	}
	var backups *api.BackupStatus
	if n.Archive != nil {
		backups = n.Archive.Status()
	}
	warnings, report := slices.Concat(process.Warnings, n.ownWarnings()), n.lastCapacity()
	for _, w := range report.Warnings {
		warnings = append(warnings, w.String())
	}
	return peers.Status{
		Backups:              backups,
		RestoreProgress:      n.Backups.Progress(),
		FailedRepair:         n.failedRepair.Load(),
		Silences:             n.peers.Silences(),
		EventEntries:         n.events.Count(),
		ClusterID:            n.ClusterID(),
		Version:              n.cfg.Version,
		Zone:                 n.cfg.Zone,
		WallClock:            n.cfg.WallClock(),
		MustNotLead:          n.isDrainedOrFull(),
		LacksCatalog:         n.groups.LacksCatalog(),
		DamagedFiles:         space.hasDamagedFiles,
		Cramped:              space.isCramped(),
		BootstrapExpect:      n.cfg.BootstrapExpect,
		Shards:               n.cfg.Shards,
		Memory:               n.cfg.Memory,
		Doubt:                n.bootstrap.Doubt(),
		Replicas:             replicas,
		Warnings:             warnings,
		Problem:              cmp.Or(space.problem(), process.Problem, n.catalogProblem()),
		RootTokenFingerprint: n.cfg.RootTokenFingerprint,
		WebhookFingerprint:   n.cfg.WebhookSecrets.Fingerprint(),
		Webhook:              n.groups.WebhookStatus(),
		Format:               n.groups.ActiveFormat(),
		NewestFormat:         header.Newest,
		Load:                 process.Load,
		Host: api.Host{
			DiskFree: space.free, DiskSize: space.size, CertificateExpiry: process.CertificateExpiry,
			FsyncIntervalMS: n.cfg.FsyncInterval.Milliseconds(), DiskNeeded: space.forCopies,
			ShortOfBucketMemory: report.ShortOfMemory,
		},
	}
}

// catalogProblem says if this node rejects takes because it has missed a change of the catalog.
func (n *Node) catalogProblem() string {
	if catalog, err := n.groups.Catalog(); err != nil || !catalog.FellBehind() {
		return ""
	}
	return "it lacks the newest policies or tokens, and rejects takes until it has them; " +
		"if this lasts, check its disk and its network"
}

// ownWarnings returns the warnings about this node's flags, clock, disk and port.
func (n *Node) ownWarnings() (list []string) {
	for _, warning := range []string{
		n.ignoredShards(), n.cfg.WebhookSecrets.Warning(), n.speedWarning(), n.peers.DuplicateWarning(),
		n.clockWarning(), n.jumps.Warning(), n.restoreWarning(),
	} {
		if warning != "" {
			list = append(list, warning)
		}
	}
	space := n.space.Load()
	if space.isCramped() && !space.isLow() && n.CatalogView().IsPlaced() {
		list = append(list, fmt.Sprintf("its disk was almost full, so shards move back only when it has %d MiB free",
			space.wanted>>20+1))
	}
	if space.hasDamagedFiles {
		list = append(list, "some of its files were damaged; check its disk, "+
			"and delete damaged/ in its data directory once the cluster is healthy")
	}
	if host := n.port.RecentForeignNode(); host != "" {
		list = append(list, fmt.Sprintf("a node of another cluster has tried to connect from %s; "+
			"one of the two is left over from before a recovery, or has started a cluster by mistake. "+
			"Compare 'rlstore status' on both, and stop the stray one so that no client uses it", host))
	}
	return list
}

// statusOf returns the last status of a member, which may be this node. ok is false if it is unreachable.
func (n *Node) statusOf(id member.ID) (s peers.Status, ok bool) {
	if id == n.self.ID {
		return n.ownStatus(), true
	}
	return n.peers.Status(id)
}

// ClusterID returns "" until this node is in a cluster.
func (n *Node) ClusterID() string { return n.nodeFile.Get().ClusterID }

// Cluster describes the whole cluster as far as this node knows: the current state of its own
// replicas, and the last status of its peers.
func (n *Node) Cluster() api.Cluster {
	usable, view := n.CatalogUsable(), n.CatalogView()
	cluster := api.Cluster{
		ClusterID: n.ClusterID(), NodeID: n.self.ID.NodeID(),
		Nodes: []api.ClusterNode{}, Shards: []api.ShardStatus{}, SlotMap: view.SlotMap,
		Removed: n.removalBegun(n.self.ID), ReplicationFactor: view.Settings.ReplicationFactor, PendingSplits: len(view.Splits),
		CancelableSplits: view.CancelableSplits(), SplitWaitsFor: n.groups.SplitWaitsFor(view),
		PendingRestore: view.PendingRestoreID() != 0, RestoreProgress: n.Backups.Progress(),
		DamagedFiles: n.anyDamagedFiles(),
		BucketMemory: int64(view.Settings.BucketMemory), AffordableBucketMemory: n.affordableBucketMemory(),
	}
	if usable {
		cluster.Enforcement = view.Enforcement.Enforcement
	}
	if cluster.SlotMap.Ranges == nil {
		cluster.SlotMap.Ranges = []api.SlotRange{}
	}
	if cluster.ClusterID == "" {
		cluster.NoCluster = n.bootstrap.WhyNoCluster()
	}
	var members []member.Member
	switch catalog, err := n.groups.Catalog(); {
	case err != nil:
		members = []member.Member{n.self}
	case n.awaitsApproval():
		members, cluster.Waiting = n.peers.Others(), []api.MemberRequest{n.self.ToAPI()}
	default:
		members = catalog.Members()
		if n.Removed() { // the entry that removes it from the catalog's group may never reach it
			members = slices.DeleteFunc(members, func(m member.Member) bool { return m.ID == n.self.ID })
		}
		for _, m := range n.peers.Joiners() {
			if n.needsApproval(catalog, m) {
				cluster.Waiting = append(cluster.Waiting, m.ToAPI())
			}
		}
	}
	cluster.Format = api.Format{Active: n.groups.ActiveFormat(), Newest: n.groups.NewestFormat(members)}
	cluster.Webhook = n.webhookStatus(members)
	for _, m := range members {
		cluster.Nodes = append(cluster.Nodes, n.describeMember(m))
		if s, ok := n.peers.Status(m.ID); ok { // this node's catalog may be behind
			cluster.Format.Active = max(cluster.Format.Active, s.Format)
			cluster.RestoreProgress = cmp.Or(cluster.RestoreProgress, s.RestoreProgress)
		}
	}
	if catalog, err := n.groups.Catalog(); err == nil {
		cluster.Shards, cluster.Moving = catalog.ShardStatuses(view)
		cluster.Moving = cluster.Moving && !n.awaitsApproval()
	}
	if view.ClusterID != "" && !cluster.Removed {
		cluster.Repairs = n.planRepairs(&cluster, members)
	}
	return cluster
}

// anyDamagedFiles reports whether this node, or a peer that responds, has set files aside.
func (n *Node) anyDamagedFiles() bool {
	hasSome := func(m member.Member) bool {
		s, _ := n.peers.Status(m.ID)
		return s.DamagedFiles
	}
	isRepairing := slices.ContainsFunc(n.nodeFile.Get().Repairs, func(r disk.RepairState) bool { return !r.Returning })
	return isRepairing || n.space.Load().hasDamagedFiles || slices.ContainsFunc(n.peers.Others(), hasSome)
}

// describeMember returns the last known state of a node.
func (n *Node) describeMember(m member.Member) api.ClusterNode {
	placement := n.CatalogView().Placement
	s, ok := n.statusOf(m.ID)
	if ok {
		ofMemory := capacity.NodeWarnings(n.CatalogView(), string(m.ID), s.Memory)
		s.Warnings = slices.Concat(s.Warnings, n.warningsAbout(&s), ofMemory, n.webhookWarnings(&s))
	} else {
		s.Zone = placement.Zones[string(m.ID)]
	}
	s.Problem = cmp.Or(s.Problem, n.linkProblem(m.ID, ok))
	return api.ClusterNode{
		ID: m.ID.NodeID(), HTTP: m.HTTP, Raft: m.Raft, Reachable: ok, Draining: s.MustNotLead,
		Version: s.Version, Warnings: s.Warnings, Problem: s.Problem, Host: s.Host, Load: s.Load,
		Zone: s.Zone, Leaving: n.isLeaving(m.ID), Backups: s.Backups,
		BrokenLinks: len(n.peers.Unreached(m.ID)) + len(n.peers.FailedChecks(m.ID)),
	}
}

// linkProblem names the broken links of a member. If it is unreachable, health.Problems says that this node can't connect to it.
func (n *Node) linkProblem(id member.ID, isReachable bool) string {
	if !isReachable {
		if slices.Contains(n.peers.Unreached(n.self.ID), id) {
			return "it is running, so check the network and its raft port"
		}
		return ""
	}
	if unreached := n.peers.Unreached(id); unreached != nil && id != n.self.ID {
		return "it can't connect to the raft port of " + member.Names(unreached) + "; check the network"
	}
	if failed := n.peers.FailedChecks(id); failed != nil {
		return "it can't forward takes to " + describe.And(failed) + "; check the firewall and the MTU for the raft port"
	}
	return ""
}

// warningsAbout returns the warnings that follow from a member's status.
func (n *Node) warningsAbout(s *peers.Status) (list []string) {
	if s.RootTokenFingerprint != n.cfg.RootTokenFingerprint {
		list = append(list, fmt.Sprintf("its root token differs from the one on %s; "+
			"use the same --root-token-file on all nodes", n.self.ID.NodeID()))
	}
	if s.Backups != nil && s.Backups.Problem != "" {
		list = append(list, s.Backups.Problem)
	}
	if s.MustNotLead && diskspace.CanStore(s.Host) { // a full disk also sets MustNotLead
		list = append(list, "drained, so /readyz fails until a restart")
	}
	return list
}

// ReadinessChecks returns the checks for /readyz. The node can serve if all of them are OK.
func (n *Node) ReadinessChecks() []api.ReadinessCheck {
	notMember := ""
	if n.Removed() {
		notMember = removedMessage
	} else if n.awaitsApproval() {
		notMember = n.approvalMessage()
	}
	groups, lowSpace := n.groups.All(), n.space.Load().warning()
	checks := []api.ReadinessCheck{
		{Name: "cluster", OK: len(groups) > 0, Detail: group.ErrNoCluster.Detail},
		{Name: "member", OK: notMember == "", Detail: notMember},
		{Name: "draining", OK: n.leadershipBlocks.Load() == 0, Detail: "this node is drained or shutting down"},
		{Name: "disk", OK: lowSpace == "", Detail: lowSpace},
	}
	for id := range n.groups.Count() {
		name, detail := fmt.Sprintf("shard-%d", id), n.groups.WhyNotReady(id)
		if id == group.CatalogID {
			name, detail = "catalog", n.whyCatalogNotReady()
		}
		checks = append(checks, api.ReadinessCheck{Name: name, OK: detail == "", Detail: detail})
	}
	return checks
}

// whyCatalogNotReady returns why this node's copy of the catalog makes it unready, or "". A catalog without a leader
// doesn't, as long as the node can serve a shard: otherwise, a load balancer would drop all nodes.
func (n *Node) whyCatalogNotReady() string {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return group.ErrNoCluster.Detail
	}
	if advice := n.oldFormatAdvice(); advice != "" {
		return advice
	}
	if n.CatalogView().IsPlaced() && catalog.Leaderless() && n.groups.AnyShardServes() {
		return ""
	}
	detail := n.groups.WhyNotReady(group.CatalogID)
	if detail == "" && !n.CatalogCurrent() {
		return "this node has not caught up yet"
	}
	return detail
}

// leaderlessAfter is how long a group may lack a leader before the node warns. It allows for a few elections.
const leaderlessAfter = 5 * time.Second

// warnIfLeaderless logs which groups can't elect a leader.
func (n *Node) warnIfLeaderless(context.Context) {
	var leaderless []string
	for _, g := range n.groups.All() {
		if g.Replica.IsMember(n.self.ID) && g.Replica.LeaderlessFor() > leaderlessAfter && n.groups.FindLeader(g.ID) == "" {
			leaderless = append(leaderless, describe.ShardID(g.ID))
		}
	}
	if leaderless != nil && !n.removalBegun(n.self.ID) {
		const failing = "shards have no leader, so their requests are failing; 'rlstore status' says why"
		n.logger.Warn(cmp.Or(n.oldFormatAdvice(), failing), "shards", leaderless)
	}
}
