package group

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

// Router routes takes to the leader of their shard, on this node or another.
type Router struct {
	groups *Groups
	cfg    *Config
}

// Router returns the router for these groups.
func (gs *Groups) Router() *Router { return &Router{gs, gs.cfg} }

// Submit proposes p to a shard. If this node is not the shard's leader, p is completed at once
// as not applied.
func (r *Router) Submit(shard uint32, p replica.Proposal) {
	if g := r.groups.Shard(shard); g != nil {
		g.coalescer.Submit(p)
	} else if p.Claim() {
		p.Done(nil, replica.NotLeader(shard))
	}
}

// Waiting returns how many proposals are waiting to be written to a shard's log.
func (r *Router) Waiting(shard uint32) int {
	g := r.groups.Shard(shard)
	if g == nil {
		return 0
	}
	proposals, _ := g.coalescer.Depth()
	return proposals
}

// Leader returns the leader of a shard. local reports whether it is this node. known is false
// if this node doesn't know of a leader that is ready.
func (r *Router) Leader(shard uint32) (m member.Member, local, known bool) {
	g := r.groups.Shard(shard)
	if g == nil {
		return member.Member{}, false, false
	}
	id := g.findLeader()
	switch {
	case id == "":
		return member.Member{}, false, false
	case id == r.cfg.Self.ID:
		serving := g.serving.Load()
		return r.cfg.Self, serving, serving
	case time.Since(g.Replica.LastContact()) > r.cfg.ElectionTimeout && g.getsHeartbeats():
		// Raft can take three times as long to give up on a silent leader. Takes sent there would time out.
		return member.Member{}, false, false
	}
	m, known = g.peers.Member(id)
	return m, false, known
}

// Leaderless returns how long a shard has had no leader, as far as this node knows. It is 0 if there
// is one.
func (r *Router) Leaderless(shard uint32) time.Duration {
	if g := r.groups.Shard(shard); g != nil {
		return g.Replica.Leaderless()
	}
	return 0
}

// Forward sends a binary batch to the leader of a shard. Its errors are *api.Problem: NoLeader
// if the batch did not arrive, OutcomeUnknown if it may have arrived.
func (r *Router) Forward(ctx context.Context, nodeID member.ID, shard uint32, batch []byte) ([]byte, error) {
	m, ok := r.cfg.Peers.Member(nodeID)
	if !ok {
		return nil, api.NewProblem(api.NoLeader, "the address of node %s is unknown", nodeID)
	}
	req := make([]byte, 4, 4+len(batch))
	binary.LittleEndian.PutUint32(req, shard)
	reply, err := r.cfg.Port.Call(ctx, mesh.AddrOf(string(m.ID), m.Raft), peers.MethodForward, append(req, batch...))
	return reply, callProblem(shard, nodeID, err)
}

// ForwardHandler returns the receiving side of [Router.Forward]. It answers any node: nodes trust each other,
// and the first node has checked the caller's token.
func ForwardHandler(decide func(ctx context.Context, shard uint32, batch []byte) ([]byte, error)) mesh.Handler {
	return func(ctx context.Context, _ mesh.Identity, req []byte) ([]byte, error) {
		if len(req) < 4 {
			return nil, api.NewProblem(api.InvalidRequest, "a forwarded batch is too short")
		}
		return decide(ctx, binary.LittleEndian.Uint32(req), req[4:])
	}
}

// StalePeek reads a bucket from this node's replica. age is how long ago the replica last heard
// from its leader; it is 0 on the leader.
func (r *Router) StalePeek(shard uint32, op wire.Op, set *policy.LimitSet) (reply []byte, age time.Duration, err error) {
	g := r.groups.Shard(shard)
	if g == nil {
		return nil, 0, api.NewProblem(api.NoLeader, "this node has no shard %d yet", shard)
	}
	if !g.serving.Load() {
		heard := g.Replica.LastContact()
		if heard.IsZero() {
			return nil, 0, api.NewProblem(api.NoLeader, "this node does not know of a leader for shard %d yet", shard)
		}
		age = time.Since(heard)
	}
	return g.Buckets.StalePeek(op, set), age, nil
}
