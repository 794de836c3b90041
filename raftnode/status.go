package raftnode

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// status returns what this node tells the others about itself.
func (n *Node) status() peers.Status {
	return peers.Status{
		ClusterID: n.identity.Get().ClusterID, Version: n.cfg.Version, Clock: n.cfg.WallClock(),
		Draining: n.mustNotLead(), Expect: n.cfg.BootstrapExpect, Shards: n.cfg.Shards, Memory: n.cfg.Memory,
		Replicas: n.groupList().status(), Warnings: append(n.cfg.Warnings(), n.groupList().warnings()...),
		Problem: cmp.Or(n.cfg.Problem(), n.space.warning()), RootToken: n.cfg.RootToken, NewestFormat: header.Newest,
		Machine: api.Machine{DiskFree: n.space.free.Load(), DiskSize: n.space.size.Load(), CertificateExpiry: n.cfg.CertificateExpiry()},
	}
}

// Cluster describes the whole cluster as far as this node knows: the current state of its own
// replicas, and the last status of its peers.
func (n *Node) Cluster() api.Cluster {
	view := n.catalog.View()
	d := api.Cluster{
		ClusterID: n.identity.Get().ClusterID, NodeID: n.self.ID.String(),
		Nodes: []api.ClusterNode{}, Shards: []api.ShardStatus{}, SlotMap: view.SlotMap,
		Enforcement: view.Enforcement.Enforcement, Removed: n.RemovalStarted(),
	}
	if d.SlotMap.Ranges == nil {
		d.SlotMap.Ranges = []api.SlotRange{}
	}
	if d.ClusterID == "" {
		d.NoCluster = n.bootstrap.Reason()
	}
	groups, members := n.groupList(), []Member{n.self}
	if groups != nil {
		members = groups[0].members()
	}
	switch {
	case n.awaitsApproval():
		d.Waiting = []api.MemberRequest{n.self.Request()}
		members = slices.DeleteFunc(n.peers.Members(), func(m Member) bool { return m.ID == n.self.ID })
	case groups != nil:
		for _, m := range n.peers.NewNodes() {
			if !groups[0].Has(m.ID) && groups[0].needsApproval(m) {
				d.Waiting = append(d.Waiting, m.Request())
			}
		}
	}
	d.Format = api.Format{Active: n.activeFormat(), Newest: n.newestFormat(members)}
	for _, m := range members {
		s, ok := n.peers.Status(m.ID)
		if m.ID == n.self.ID {
			s, ok = n.status(), true
		}
		if ok && s.RootToken != n.cfg.RootToken {
			s.Warnings = append(slices.Clone(s.Warnings), fmt.Sprintf("its root token is not that of %s; use the same --root-token-file on all nodes", n.self.ID))
		}
		d.Nodes = append(d.Nodes, api.ClusterNode{
			ID: m.ID.String(), HTTP: m.HTTP, Raft: m.Raft, Reachable: ok, Draining: s.Draining, Version: s.Version, Warnings: s.Warnings, Problem: s.Problem, Machine: s.Machine,
		})
	}
	for _, g := range groups {
		s := api.ShardStatus{ID: g.ID, Term: g.Raft.CurrentTerm(), Members: []api.MemberStatus{}}
		if leader := g.findLeader(); leader != "" {
			name := leader.String()
			s.Leader = &name
		}
		g.addReplicas(&s)
		d.Shards = append(d.Shards, s)
	}
	return d
}

// addReplicas adds the state of each replica of g to s.
func (g *group) addReplicas(s *api.ShardStatus) {
	own := g.status()
	var commit uint64
	for _, server := range g.Servers() {
		id := disk.ID(server.ID)
		replica, ok := own, true
		if id != g.NodeID {
			s, _ := g.peers.Status(id)
			replica, ok = s.Replica(g.ID)
		}
		m := api.MemberStatus{ID: id.String(), Voter: server.Suffrage == raft.Voter}
		if ok {
			m.CommitIndex, m.AppliedIndex, m.Repairing = replica.Commit, replica.Applied, replica.Repairing
			commit = max(commit, replica.Commit)
		}
		s.Members = append(s.Members, m)
	}
	for i := range s.Members {
		s.Members[i].Lag = commit - min(commit, s.Members[i].AppliedIndex)
	}
}
