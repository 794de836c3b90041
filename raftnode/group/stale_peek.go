package group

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

// stalePeekTimeout is how long a stale peek waits for one holder, or for a fork's child to get a leader.
const stalePeekTimeout = time.Second

type peekRequest struct {
	Op   []byte `json:"op"`  // as in a batch
	Set  []byte `json:"set"` // encoded
	Slot uint16 `json:"slot"`
}

type peekReply struct {
	Reply []byte        `json:"reply"`
	Age   time.Duration `json:"age"`
}

// StalePeek reads a bucket from this node's replica, or else from another node's. age is how long ago that replica last
// heard from its leader, at most; it is 0 on a leader that hears from its followers.
func (gs *Groups) StalePeek(ctx context.Context, shard uint32, op wire.Op,
	set *policy.Set) (_ []byte, age time.Duration, err error) {
	var resp peekReply
	slot := set.Slot(op.Key)
	local := func(s *Shard) (err error) {
		resp, err = s.stalePeek(op, set, slot)
		return err
	}
	remote := func(m member.Member) error {
		ctx, cancel := context.WithTimeout(ctx, rpc.TimeWithin(ctx, stalePeekTimeout))
		defer cancel()
		var b wire.Batch
		b.Add(op)
		call, sentAt := rpc.GroupCall[peekRequest]{Group: shard, Request: peekRequest{b.Ops, set.Encoded, slot}}, time.Now()
		err := rpc.Call(ctx, gs.cfg.Port, m, rpc.MethodStalePeek, call, &resp)
		resp.Age += time.Since(sentAt)
		return err
	}
	err = gs.retryRead(ctx, 2*stalePeekTimeout, func(view *catalogfsm.View) error {
		if view.SlotMapVersion() > 1 {
			shard = view.Route(slot)
		}
		return gs.tryHolders(shard, leaderFirst, local, remote)
	})
	return resp.Reply, resp.Age, err
}

func (s *Shard) stalePeekAsHolder(_ context.Context, req peekRequest) (peekReply, error) {
	op, _, err := wire.CutOp(req.Op)
	if err != nil || req.Slot >= api.Slots {
		return peekReply{}, api.NewProblem(api.InvalidRequest, "a forwarded peek is malformed")
	}
	return s.stalePeek(op, &policy.Set{Encoded: req.Set}, req.Slot)
}

// stalePeek follows the key into a child that the caller's catalog doesn't have yet.
func (s *Shard) stalePeek(op wire.Op, set *policy.Set, slot uint16) (resp peekReply, _ error) {
	if !s.Serving() {
		heard := s.Replica.LastContact()
		if heard.IsZero() {
			return resp, api.NewProblem(api.NoLeader, "node %s does not know of a leader for %s yet", s.self.Name(), s)
		}
		resp.Age = time.Since(heard)
	} else if silence := time.Since(s.Replica.ConfirmedAt()); silence > s.cfg.ElectionTimeout/3 {
		resp.Age = silence // it may have been replaced
	}
	if s.Machine.Owns(slot) {
		if resp.Reply = s.Machine.StalePeek(op, set); s.Machine.Owns(slot) { // or else it has forked meanwhile
			return resp, nil
		}
	}
	for _, child := range s.groups.Shards() {
		if child.ID > s.ID && child.Machine.Owns(slot) {
			return child.stalePeek(op, set, slot)
		}
	}
	return peekReply{}, s.errNotCurrent()
}
