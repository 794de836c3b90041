package raftnode

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// status returns what this node tells the others about itself.
func (n *Node) status() peers.Status {
	return peers.Status{
		ClusterID:            n.identity.Get().ClusterID,
		Version:              n.cfg.Version,
		Clock:                n.cfg.WallClock(),
		Draining:             n.mustNotLead(),
		Expect:               n.cfg.BootstrapExpect,
		Shards:               n.cfg.Shards,
		Memory:               n.cfg.Memory,
		Replicas:             n.groups().status(),
		Warnings:             append(n.cfg.Warnings(), n.groups().warnings()...),
		Problem:              cmp.Or(n.cfg.Problem(), n.space.warning()),
		RootTokenFingerprint: n.cfg.RootTokenFingerprint,
		NewestFormat:         header.Newest,
		Machine: api.Machine{
			DiskFree:          n.space.free.Load(),
			DiskSize:          n.space.size.Load(),
			CertificateExpiry: n.cfg.CertificateExpiry(),
		},
	}
}

// statusOf returns the last status of a member, which may be this node. ok is false if it is unreachable.
func (n *Node) statusOf(id member.ID) (s peers.Status, ok bool) {
	if id == n.self.ID {
		return n.status(), true
	}
	return n.peers.Status(id)
}

// Cluster describes the whole cluster as far as this node knows: the current state of its own
// replicas, and the last status of its peers.
func (n *Node) Cluster() api.Cluster {
	view := n.catalog.View()
	cluster := api.Cluster{
		ClusterID: n.identity.Get().ClusterID, NodeID: n.self.ID.Name(),
		Nodes: []api.ClusterNode{}, Shards: []api.ShardStatus{}, SlotMap: view.SlotMap,
		Enforcement: view.Enforcement.Enforcement, Removed: n.RemovalStarted(),
	}
	if cluster.SlotMap.Ranges == nil {
		cluster.SlotMap.Ranges = []api.SlotRange{}
	}
	if cluster.ClusterID == "" {
		cluster.NoCluster = n.bootstrap.Reason()
	}
	groups, members := n.groups(), []Member{n.self}
	if groups.formed() {
		members = groups.catalog.members()
	}
	switch {
	case n.awaitsApproval():
		cluster.Waiting = []api.MemberRequest{n.self.Request()}
		members = n.peers.Others()
	case groups.formed():
		for _, m := range n.peers.NewNodes() {
			if !groups.catalog.IsMember(m.ID) && groups.catalog.needsApproval(m) {
				cluster.Waiting = append(cluster.Waiting, m.Request())
			}
		}
	}
	cluster.Format = api.Format{Active: n.activeFormat(), Newest: n.newestFormat(members)}
	for _, m := range members {
		cluster.Nodes = append(cluster.Nodes, n.describeMember(m))
	}
	for _, g := range groups.all {
		cluster.Shards = append(cluster.Shards, g.describe())
	}
	return cluster
}

// describeMember returns the last known state of a node.
func (n *Node) describeMember(m Member) api.ClusterNode {
	s, ok := n.statusOf(m.ID)
	if ok && s.RootTokenFingerprint != n.cfg.RootTokenFingerprint {
		s.Warnings = append(slices.Clone(s.Warnings),
			fmt.Sprintf("its root token differs from the one on %s; use the same --root-token-file on all nodes", n.self.ID))
	}
	return api.ClusterNode{
		ID: m.ID.Name(), HTTP: m.HTTP, Raft: m.Raft, Reachable: ok, Draining: s.Draining,
		Version: s.Version, Warnings: s.Warnings, Problem: s.Problem, Machine: s.Machine,
	}
}

// describe returns the last known state of the group and of all its replicas.
func (g *group) describe() api.ShardStatus {
	s := api.ShardStatus{ID: g.ID, Term: g.Raft.CurrentTerm(), Members: []api.MemberStatus{}}
	if leader := g.findLeader(); leader != "" {
		s.Leader = new(leader.Name())
	}
	own := g.status()
	var commit uint64
	for _, server := range g.Servers() {
		id := member.ID(server.ID)
		replica, ok := own, true
		if id != g.NodeID {
			peer, _ := g.state.peers.Status(id)
			replica, ok = peer.Replica(g.ID)
		}
		m := api.MemberStatus{ID: id.Name(), Voter: server.Suffrage == raft.Voter}
		if ok {
			m.CommitIndex, m.AppliedIndex, m.Repairing = replica.Commit, replica.Applied, replica.Repairing
			commit = max(commit, replica.Commit)
		}
		s.Members = append(s.Members, m)
	}
	for i := range s.Members {
		s.Members[i].Lag = commit - min(commit, s.Members[i].AppliedIndex)
	}
	return s
}

// warnings describes the memory limits that shards led by this node have reached.
func (gs *groups) warnings() (list []string) {
	const largeRecord = 1 << 10
	for _, s := range gs.shards {
		if !s.serving.Load() {
			continue
		}
		stats := s.buckets.Stats()
		// If a caller has reached its quota, all callers together use at least half of the memory.
		if stats.QuotaBytes > fsm.MaxQuotaBytes/2-largeRecord {
			list = append(list, fmt.Sprintf("shard %d is rejecting new sessions, "+
				"reservations and request ids from a caller that has too many; see \"Greedy callers\" in docs/production.md", s.ID))
		}
		if stats.Overflow > 0 {
			list = append(list, fmt.Sprintf("shard %d does not have room for all the keys in %s, so new ones share overflow buckets; "+
				"see \"Memory\" in docs/production.md", s.ID, cmp.Or(stats.OverflowPolicy, "a policy")))
		}
	}
	return list
}
