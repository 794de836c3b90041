package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// ClusterInfo describes the cluster that a new node is about to join.
type ClusterInfo struct {
	ClusterID string          `json:"cluster_id"`
	Shards    int             `json:"shards"`
	Members   []member.Member `json:"members"`
	// Placed says that the catalog decides which shards the node gets.
	Placed bool `json:"placed,omitempty"`
}

// join makes this node part of the cluster that the given nodes are in, as a founder or as a new member.
func (b *Bootstrap) join(ctx context.Context, nodes []peers.Status) error {
	first := nodes[0]
	for _, s := range nodes {
		if s.ClusterID != first.ClusterID {
			return &fatalError{fmt.Errorf("--join points to two clusters: %s is in %s, and %s is in %s; "+
				"use addresses from only one cluster", first.Raft, first.ClusterID, s.Raft, s.ClusterID)}
		}
	}
	plan := b.nodeFile.Get().Plan
	switch {
	case plan == nil:
	case plan.ClusterID == first.ClusterID:
		return b.enterPlannedCluster(plan)
	case plan.Members[0].ID == b.cfg.Self.ID:
		// This node made a plan, but the others formed a cluster first. The plan is safe to drop,
		// because no member starts before the coordinator.
	default:
		return &fatalError{fmt.Errorf("this node has agreed to start a different cluster from the one %s is in; "+
			"to join that one, start with an empty data directory instead of %s", first.Raft, b.cfg.DataDir)}
	}
	cluster, err := b.fetchClusterInfo(ctx, nodes)
	if err != nil {
		return fmt.Errorf("join the cluster of %s: %w", first.Raft, err)
	}
	for _, m := range cluster.Members {
		if m.Raft == b.cfg.Self.Raft && m.ID.NodeID() != b.cfg.Self.ID.NodeID() {
			return fmt.Errorf("can't join the cluster: %s is the raft address of its member %s; "+
				"remove that node first, or use another --raft-advertise", m.Raft, m.ID.NodeID())
		}
	}
	b.peers.Track(cluster.Members)
	return b.nodeFile.Update(func(state *disk.NodeState) error {
		if state.Plan != plan {
			return errors.New("another node has just asked this one to start a cluster; trying again")
		}
		state.ClusterID, state.Shards, state.Members = cluster.ClusterID, cluster.Shards, b.peers.Members()
		state.Plan = nil
		if cluster.Placed {
			state.Held = []uint32{0}
		}
		return nil
	})
}

// fetchClusterInfo asks the nodes about their cluster, and fails only if none answers. It combines their lists of
// members, because a node that has just joined may not know all of them yet.
func (b *Bootstrap) fetchClusterInfo(ctx context.Context, nodes []peers.Status) (cluster ClusterInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	for _, s := range nodes {
		var r ClusterInfo
		if err = rpc.Call(ctx, b.port, member.Member{Raft: s.Raft}, rpc.MethodClusterInfo, b.cfg.Self, &r); err != nil {
			continue
		}
		if err = member.CheckCluster(r.ClusterID, r.Shards, r.Members); err == nil {
			cluster = ClusterInfo{r.ClusterID, r.Shards, append(cluster.Members, r.Members...), cluster.Placed || r.Placed}
		}
	}
	if cluster.ClusterID == "" {
		return cluster, err
	}
	return cluster, nil
}
