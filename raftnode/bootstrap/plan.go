package bootstrap

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// startIfCoordinator plans and starts a new cluster if this node is the coordinator. nodes is keyed by name.
func (b *Bootstrap) startIfCoordinator(ctx context.Context, nodes map[string]peers.Status) error {
	names := slices.Sorted(maps.Keys(nodes))
	onlyJoins := func(name string) bool { return nodes[name].BootstrapExpect == 0 }
	if founders := slices.DeleteFunc(slices.Clone(names), onlyJoins); len(founders) >= b.cfg.Expect {
		names = founders // otherwise a node may have forgotten the flag, and the error below says so
	}
	names = names[:b.cfg.Expect]
	mustAgree := names
	if b.cfg.Expect == 1 && b.listsOthers() { // it should end up in their cluster, which they may still be looking for
		mustAgree = slices.Sorted(maps.Keys(nodes))
	}
	for _, name := range names {
		if s := nodes[name]; s.BootstrapExpect != b.cfg.Expect || s.Shards != b.cfg.Shards {
			return fmt.Errorf("node %s has --bootstrap-expect %d and --shards %d, but this node has %d and %d; "+
				"use the same values on all nodes", name, s.BootstrapExpect, s.Shards, b.cfg.Expect, b.cfg.Shards)
		}
	}
	// Check this before there is a plan, because a node that has accepted one can't join another cluster.
	for _, name := range mustAgree {
		if doubt := nodes[name].Doubt; doubt != "" {
			return doubtError(name, doubt)
		}
	}
	plan := b.nodeFile.Get().Plan
	coordinator := nodes[names[0]].ID
	if plan != nil {
		coordinator = plan.Members[0].ID
	}
	if coordinator != b.cfg.Self.ID {
		return nil
	}
	if plan == nil {
		plan = &member.Plan{ClusterID: member.NewClusterID(), Shards: b.cfg.Shards, Format: header.Newest}
		var memory []int64
		for _, name := range names {
			plan.Members = append(plan.Members, nodes[name].Member)
			plan.Format = min(plan.Format, nodes[name].NewestFormat)
			memory = append(memory, nodes[name].Memory)
		}
		plan.BucketMemory = defaultBucketMemory(memory)
	}
	return b.coordinate(ctx, plan)
}

// listsOthers reports whether --join has an address besides this node's own.
func (b *Bootstrap) listsOthers() bool {
	return slices.ContainsFunc(b.cfg.Join, func(addr string) bool { return addr != b.cfg.Self.Raft })
}

// coordinate gets all members to accept a plan, and then starts the cluster. It is safe to retry.
func (b *Bootstrap) coordinate(ctx context.Context, p *member.Plan) error {
	if err := b.acceptPlan(p); err != nil {
		return err
	}
	for _, m := range p.Members[1:] { // the first is this node
		ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
		err := rpc.Call(ctx, b.port, m, rpc.MethodAcceptPlan, p, nil)
		cancel()
		if err != nil {
			return fmt.Errorf("start the cluster with node %s: %w", m.ID.NodeID(), err)
		}
	}
	return b.enterPlannedCluster(p)
}

// acceptPlan accepts a plan and writes it to disk.
func (b *Bootstrap) acceptPlan(p *member.Plan) error {
	if err := p.Check(); err != nil {
		return api.NewProblem(api.InvalidRequest, "the plan for the new cluster is invalid: %v", err)
	}
	if !p.Has(b.cfg.Self.ID) {
		return api.NewProblem(api.InvalidRequest,
			"node %s is not in the plan for the new cluster", b.cfg.Self.ID.NodeID())
	}
	return b.nodeFile.Update(func(state *disk.NodeState) error {
		switch {
		case state.ClusterID != "":
			return api.NewProblem(api.InvalidRequest,
				"node %s is already in a cluster; to use it in a new one, start it with an empty data directory",
				b.cfg.Self.ID.NodeID())
		case state.Plan != nil && state.Plan.ClusterID != p.ClusterID:
			return api.NewProblem(api.InvalidRequest,
				"node %s has agreed to start another cluster; "+
					"if that one will never start, empty the node's data directory", b.cfg.Self.ID.NodeID())
		}
		state.Plan = p
		return nil
	})
}

// enterPlannedCluster makes this node a member of the cluster described by the accepted plan.
func (b *Bootstrap) enterPlannedCluster(p *member.Plan) error {
	b.peers.Track(p.Members)
	return b.nodeFile.Update(func(state *disk.NodeState) error {
		state.ClusterID, state.Shards, state.Members = p.ClusterID, p.Shards, p.Members
		return nil
	})
}

// defaultBucketMemory returns the bucket memory of a new cluster: 1 GiB, or a quarter of the smallest
// node's memory if that is less, in whole MiB. memory lists each node's memory; 0 means unknown.
func defaultBucketMemory(memory []int64) api.Bytes {
	least := int64(1 << 30)
	for _, m := range memory {
		if m > 0 {
			least = min(least, m/4)
		}
	}
	return max(api.Bytes(least>>20<<20), api.MinBucketMemory)
}
