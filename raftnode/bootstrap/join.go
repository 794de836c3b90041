package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// JoinReply describes the cluster that a new node is about to join.
type JoinReply struct {
	ClusterID string          `json:"cluster_id"`
	Shards    int             `json:"shards"`
	Members   []member.Member `json:"members"`
	Removed   bool            `json:"removed,omitempty"` // the cluster has removed the calling node
}

// join makes this node part of the cluster that the given nodes are in, as a founder or as a new member. It
// asks all of them, because a node that has just joined may not know the other members yet.
func (b *Bootstrap) join(ctx context.Context, nodes []peers.Status) error {
	for _, s := range nodes {
		if s.ClusterID != nodes[0].ClusterID {
			return &fatalError{fmt.Errorf("--join points to two clusters: %s is in %s, and %s is in %s; use addresses from only one cluster",
				nodes[0].Raft, nodes[0].ClusterID, s.Raft, s.ClusterID)}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peers.CallTimeout)
	defer cancel()
	var found *JoinReply
	var failure error
	for _, s := range nodes {
		a, err := b.askToJoin(ctx, s.Raft)
		var fatal *fatalError
		switch {
		case errors.As(err, &fatal):
			return err
		case err != nil:
			failure = err
		case found == nil:
			found = a
		default:
			found.Members = append(found.Members, a.Members...)
		}
	}
	if found == nil {
		return failure
	}
	plan := b.identity.Get().Bootstrap
	switch {
	case plan == nil:
	case plan.ClusterID == found.ClusterID:
		return b.start(plan)
	case plan.Members[0].ID == b.cfg.Self.ID:
		// This node made a plan, but the others formed a cluster first. The plan is safe to drop,
		// because no member starts before the coordinator.
	default:
		return &fatalError{fmt.Errorf("this node has agreed to start a different cluster from the one %s is in; "+
			"to join that one, start with an empty data directory instead of %s", nodes[0].Raft, b.cfg.DataDir)}
	}
	b.peers.Learn(found.Members)
	return b.identity.Update(func(id *disk.Identity) error {
		if id.Bootstrap != plan {
			return errors.New("another node has just asked this one to start a cluster; trying again")
		}
		id.ClusterID, id.Shards, id.Members = found.ClusterID, found.Shards, b.peers.Members()
		id.Bootstrap = nil
		return nil
	})
}

// askToJoin asks a node to describe its cluster. It returns a fatalError if this node must not
// join.
func (b *Bootstrap) askToJoin(ctx context.Context, addr string) (*JoinReply, error) {
	var a JoinReply
	if err := b.peers.Call(ctx, member.Member{Raft: addr}, peers.MethodJoin, b.cfg.Self, &a); err != nil {
		return nil, fmt.Errorf("join the cluster of %s: %w", addr, err)
	}
	if err := member.CheckCluster(a.ClusterID, a.Shards, a.Members); err != nil {
		return nil, fmt.Errorf("join the cluster of %s: invalid answer: %w", addr, err)
	}
	plan := b.identity.Get().Bootstrap
	switch {
	case plan != nil && plan.ClusterID == a.ClusterID: // a member from the start
		return &a, nil
	case a.Removed:
		return nil, &fatalError{fmt.Errorf("node %s was removed from the cluster of %s; %s", b.cfg.Self.ID, addr, member.ReuseHint)}
	}
	for _, m := range a.Members {
		if m.Raft == b.cfg.Self.Raft && m.ID.Name() != b.cfg.Self.ID.Name() {
			return nil, fmt.Errorf("join the cluster of %s: %s is the raft address of its member %s; "+
				"remove that node first, or use another --raft-advertise", addr, m.Raft, m.ID)
		}
	}
	return &a, nil
}

// CheckJoin warns if a --join address points to a cluster other than this node's. The node doesn't need
// --join any more, but it may be in the wrong cluster.
func (b *Bootstrap) CheckJoin(ctx context.Context) {
	for _, addr := range b.cfg.Join {
		if addr == b.cfg.Self.Raft {
			continue
		}
		var refused *mesh.RefusedError
		if _, err := b.peers.Ask(ctx, member.Member{Raft: addr}); errors.As(err, &refused) && !refused.Retryable {
			b.logger.Warn("a --join address points to another cluster; "+
				"this node stays in its own. To move it, start it with an empty data directory",
				"cluster", b.identity.Get().ClusterID, "error", err)
		}
	}
}
