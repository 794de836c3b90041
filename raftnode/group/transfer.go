package group

import (
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

const (
	// pinTime is how long BalanceLeaders leaves a group alone after an operator has chosen its leader.
	pinTime = 10 * time.Minute
	// newLeaderPinTime is how long BalanceLeaders leaves any new leader alone, which gives Transfer time to pin
	// it.
	newLeaderPinTime = time.Second
)

// Transfer makes the named node the leader. If to is "", it picks the least loaded voter that can lead. It
// returns once the new leader is serving. That node keeps the leadership for pinTime, unless another becomes fitter.
func (gs *Groups) Transfer(ctx context.Context, group uint32, to string) (leader string, err error) {
	id, err := onLeaderOf(ctx, gs, group, rpc.MethodTransfer, to, gs.Group, (*Group).transferAsLeader)
	if err != nil {
		return "", err
	}
	if _, err := onLeaderOf(ctx, gs, group, rpc.MethodPin, id, gs.Group, (*Group).pinAsLeader); err != nil {
		return id.NodeID(), api.NewProblem(api.OutcomeUnknown,
			"node %s was asked to lead %s, but is not serving yet", id.NodeID(), describe.ShardName(group))
	}
	return id.NodeID(), nil
}

// transferAsLeader is Transfer on the leader. It does not wait until the new leader is serving.
func (g *Group) transferAsLeader(ctx context.Context, to string) (leader member.ID, err error) {
	if !g.Serving() {
		return "", replica.NotLeader(g.ID)
	}
	candidates := g.Successors()
	if to != "" {
		m, ok := g.MemberNamed(to)
		if !ok {
			return "", api.NewProblem(api.InvalidRequest, "node %.64s is not in %s; its voters are %s",
				to, g, member.Names(g.Replica.Voters()))
		}
		if m.ID == g.self {
			return m.ID, nil
		}
		candidates = []member.ID{m.ID}
	}
	if len(candidates) == 0 {
		return "", api.NewProblem(api.Conflict, "no other healthy node can become leader of %s", g)
	}
	for _, id := range candidates {
		if err = g.checkSuccessor(ctx, id); err != nil {
			continue
		}
		err = g.Replica.TransferTo(ctx, id)
		switch {
		case err == nil:
			g.pinnedUntil.Store(nil) // this node is no longer the choice
			g.logger.Info("transferred leadership as requested", "to", id)
			return id, nil
		case errors.Is(err, replica.ErrCantLead):
			err = api.NewProblem(api.Conflict, "could not transfer leadership of %s: %v", g, err)
			continue
		case errors.Is(err, replica.ErrBusy):
			return "", api.NewProblem(api.Overloaded, "could not transfer leadership of %s: %v", g, err)
		}
		if p := replica.ProblemFor(g.ID, err); p.Outcome != api.Unknown {
			return "", p
		}
		return "", api.NewProblem(api.OutcomeUnknown,
			"node %s may or may not have become leader of %s: %v", id.NodeID(), g, err)
	}
	return "", err
}

// checkSuccessor returns an error if a node can't become leader of g, which this node leads.
func (g *Group) checkSuccessor(ctx context.Context, id member.ID) error {
	s, _ := g.peers.Status(id)
	switch rank := g.Fitness(id); {
	case g.catalogView().IsPlaced() && !g.Replica.IsVoter(id):
		return api.NewProblem(api.Conflict, "node %s has no vote in %s; its voters are %s",
			id.NodeID(), g, member.Names(g.Replica.Voters()))
	case !g.Replica.IsVoter(id):
		return api.NewProblem(api.Conflict,
			"node %s has no vote in %s yet; it will get one after it has caught up with every shard", id.NodeID(), g)
	case !rank.AcceptsHandovers():
		return api.NewProblem(api.Conflict, "node %s %s, so it can't lead %s", id.NodeID(), rank.Obstacle, g)
	case rank.HasFewerCallers(g.Fitness(g.self)): // it would hand back at once. Other flaws may be over already
		return api.NewProblem(api.Conflict, "node %s %s, so node %s is better suited to lead %s",
			id.NodeID(), rank.Flaw(), g.self.NodeID(), g)
	}
	if !g.peers.IsCaughtUp(id, g.ID) {
		_, _ = g.peers.Ask(ctx, s.Member) // it may have caught up since its last status
	}
	if !g.peers.IsCaughtUp(id, g.ID) {
		return api.NewProblem(api.Conflict,
			"node %s has not caught up with %s yet; try again when its lag is small", id.NodeID(), g)
	}
	return nil
}

// pinAsLeader keeps the leadership of g on this node for pinTime. It fails unless this node is the new leader
// and is serving.
func (g *Group) pinAsLeader(_ context.Context, leader member.ID) (struct{}, error) {
	if leader != g.self || !g.Serving() {
		return struct{}{}, replica.NotLeader(g.ID)
	}
	g.pin(pinTime)
	return struct{}{}, nil
}

// pin keeps BalanceLeaders from moving the leadership of g for at least d. So an operator's choice survives if its
// node is elected again.
func (g *Group) pin(d time.Duration) {
	until := time.Now().Add(d)
	for {
		old := g.pinnedUntil.Load()
		if old != nil && old.After(until) || g.pinnedUntil.CompareAndSwap(old, &until) {
			return
		}
	}
}

func (g *Group) isPinned() bool {
	until := g.pinnedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// HasYetToFollow reports whether another voter keeps up, but didn't know the group's latest leader in its last status.
func (g *Group) HasYetToFollow(id member.ID) bool {
	s, _ := g.peers.Status(id)
	r, _ := s.Replica(g.ID)
	isFollowing := r.Term >= g.Replica.Term() && r.Leader != ""
	return g.Replica.IsVoter(id) && s.CanStore(g.ID) && !isFollowing
}
