package raftnode

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// Shards routes takes to the leader of their shard, on this node or another.
type Shards struct {
	state *nodeState
	port  *mesh.Port
}

// Submit proposes p to a shard. If this node is not the shard's leader, p is completed at once
// as not applied.
func (s *Shards) Submit(shard uint32, p replica.Proposal) {
	if g := s.state.groups().shard(shard); g != nil {
		g.Submit(p)
	} else if p.Claim() {
		p.Done(nil, replica.NotLeader(shard))
	}
}

// Waiting returns how many proposals are waiting to be written to a shard's log.
func (s *Shards) Waiting(shard uint32) int {
	g := s.state.groups().shard(shard)
	if g == nil {
		return 0
	}
	proposals, _ := g.Depth()
	return proposals
}

// Leader returns the leader of a shard. local reports whether it is this node. known is false
// if this node doesn't know of a leader that is ready.
func (s *Shards) Leader(shard uint32) (m Member, local, known bool) {
	g := s.state.groups().shard(shard)
	if g == nil {
		return Member{}, false, false
	}
	id := g.findLeader()
	switch {
	case id == "":
		return Member{}, false, false
	case id == s.state.self.ID:
		serving := g.serving.Load()
		return s.state.self, serving, serving
	case time.Since(g.Raft.LastContact()) > g.ElectionTimeout && g.getsHeartbeats():
		// Raft can take three times as long to give up on a silent leader. Takes sent there would time out.
		return Member{}, false, false
	}
	m, known = s.state.peers.Member(id)
	return m, false, known
}

// Leaderless returns how long a shard has had no leader, as far as this node knows. It is 0 if there
// is one.
func (s *Shards) Leaderless(shard uint32) time.Duration {
	if g := s.state.groups().shard(shard); g != nil {
		return g.Leaderless()
	}
	return 0
}

// Forward sends a binary batch to the leader of a shard. Its errors are *api.Problem: NoLeader
// if the batch did not arrive, OutcomeUnknown if it may have arrived.
func (s *Shards) Forward(ctx context.Context, nodeID member.ID, shard uint32, batch []byte) ([]byte, error) {
	m, ok := s.state.peers.Member(nodeID)
	if !ok {
		return nil, api.NewProblem(api.NoLeader, "the address of node %s is unknown", nodeID)
	}
	req := make([]byte, 4, 4+len(batch))
	binary.LittleEndian.PutUint32(req, shard)
	reply, err := s.port.Call(ctx, mesh.AddrOf(string(m.ID), m.Raft), peers.MethodForward, append(req, batch...))
	return reply, callProblem(shard, nodeID, err)
}

// StalePeek reads a bucket from this node's replica. age is how long ago the replica last heard
// from its leader; it is 0 on the leader.
func (s *Shards) StalePeek(shard uint32, op wire.Op, set *policy.Set) (reply []byte, age time.Duration, err error) {
	g := s.state.groups().shard(shard)
	if g == nil {
		return nil, 0, api.NewProblem(api.NoLeader, "this node has no shard %d yet", shard)
	}
	if !g.serving.Load() {
		heard := g.Raft.LastContact()
		if heard.IsZero() {
			return nil, 0, api.NewProblem(api.NoLeader, "this node does not know of a leader for shard %d yet", shard)
		}
		age = time.Since(heard)
	}
	return g.buckets.StalePeek(op, set), age, nil
}
