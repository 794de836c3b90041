package reads

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// stalePeekTimeout is how long a stale peek waits for one assigned node, or for a fork's child to get a leader.
const stalePeekTimeout = time.Second

type peekRequest struct {
	Op   []byte `json:"op"`  // as in a batch
	Set  []byte `json:"set"` // encoded
	Slot uint16 `json:"slot"`

	Held    bool   `json:"held,omitempty"`
	AfterMS uint32 `json:"after_ms,omitempty"`
}

type peekReply struct {
	Reply []byte        `json:"reply"`
	Age   time.Duration `json:"age"`
}

// StalePeek reads a bucket from this node's replica, or else from another node's. age is how long ago that replica last
// heard from its leader, at most; it is 0 on a leader that hears from its followers.
func (r *Reader) StalePeek(ctx context.Context, shard uint32, op wire.Op,
	set *policy.Set) (_ []byte, age time.Duration, err error) {
	var resp peekReply
	slot := set.Slot(op.Key)
	local := func(s Shard) (err error) {
		resp, err = r.stalePeek(s, op, set, slot)
		return err
	}
	remote := func(m member.Member) error {
		ctx, cancel := context.WithTimeout(ctx, rpc.TimeWithin(ctx, stalePeekTimeout))
		defer cancel()
		var b wire.Batch
		b.Add(op)
		call := rpc.GroupCall[peekRequest]{Group: shard, Request: peekRequest{Op: b.Ops, Set: set.Encoded, Slot: slot}}
		call.Request.Held, call.Request.AfterMS = op.WantsHeld, op.AfterMS
		sentAt := time.Now()
		err := rpc.Call(ctx, r.cfg.Port, m, rpc.MethodStalePeek, call, &resp)
		resp.Age += time.Since(sentAt)
		return err
	}
	order := leaderFirst
	if op.WantsHeld {
		order = leaderOnly
	}
	err = r.retry(ctx, 2*stalePeekTimeout, func(view *catalogfsm.View) error {
		if view.SlotMapVersion() > 1 {
			shard = view.Route(slot)
		}
		return r.tryAssignedNodes(shard, order, local, remote)
	})
	return resp.Reply, resp.Age, err
}

func (r *Reader) stalePeekAsAssignedNode(s Shard, req peekRequest) (peekReply, error) {
	op, _, err := wire.CutOp(req.Op)
	if err != nil || req.Slot >= api.Slots {
		return peekReply{}, api.NewProblem(api.InvalidRequest, "a forwarded peek is malformed")
	}
	op.WantsHeld, op.AfterMS = req.Held, req.AfterMS
	return r.stalePeek(s, op, &policy.Set{Encoded: req.Set}, req.Slot)
}

// stalePeek follows the key into a child that the caller's catalog doesn't have yet.
func (r *Reader) stalePeek(s Shard, op wire.Op, set *policy.Set, slot uint16) (peekReply, error) {
	age, known := s.Replica.Staleness()
	if !known {
		return peekReply{}, api.NewProblem(api.NoLeader, "node %s does not know of a leader for %s yet", r.cfg.Self.NodeID(), s)
	}
	if s.Machine.Owns(slot) {
		if op.WantsHeld && age > 0 { // a client must not give up because a follower has missed a reservation
			return peekReply{}, api.NewProblem(api.NoLeader, "node %s does not lead %s", r.cfg.Self.NodeID(), s)
		}
		reply := s.Machine.StalePeek(op, set)
		if s.Machine.Owns(slot) { // or else it has forked meanwhile
			return peekReply{Reply: reply, Age: age}, nil
		}
	}
	for id := s.ID + 1; id <= api.MaxShards; id++ {
		child, isHere := r.cfg.Groups.Shard(id)
		if isHere && child.Machine.Owns(slot) {
			return r.stalePeek(child, op, set, slot)
		}
	}
	return peekReply{}, r.errNotCurrent(s)
}
