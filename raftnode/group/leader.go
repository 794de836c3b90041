package group

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// findLeaderTimeout is how long to look for a leader that accepts a change. That is enough for an
// election, and a caller who waits for 5 s still learns that nothing was applied.
const findLeaderTimeout = 3 * time.Second

// findLeader returns the member id of the group's leader as far as this node or its peers know, or "".
func (g *Group) findLeader() member.ID {
	id := g.Replica.Leader()
	if id != g.self && !g.getsHeartbeats() {
		return cmp.Or(g.peers.LeaderOf(g.ID), id)
	}
	return id
}

// getsHeartbeats reports whether the leader talks to this replica. It doesn't if the replica was removed or has just
// lost its data.
func (g *Group) getsHeartbeats() bool {
	return !g.cfg.NodeFile.Get().Removed && !g.repairState().AwaitsDemotion()
}

// onLeader runs f on the leader of g: directly if this node is the leader, and otherwise by calling method.
// It retries only if nothing was applied and a retry may help. Errors are *api.Problem.
func onLeader[Req, Resp any](ctx context.Context, g *Group, method uint8, req Req,
	f func(context.Context, Req) (Resp, error)) (resp Resp, err error) {
	timeout := findLeaderTimeout
	if d, ok := ctx.Deadline(); ok { // leave time to tell the caller that nothing was applied
		timeout = min(timeout, time.Until(d)*3/4)
	}
	done := poll.Within(ctx, timeout, 20*time.Millisecond, func() bool {
		leader := g.findLeader()
		switch m, known := g.peers.Member(leader); {
		case leader == g.self:
			resp, err = f(ctx, req)
		case known:
			err = callProblem(g.ID, leader, rpc.Call(ctx, g.cfg.Port, m, method, groupCall[Req]{g.ID, req}, &resp))
		default:
			err = api.NewProblem(api.NoLeader, "%s has no leader at the moment", g)
		}
		return err == nil || api.AsProblem(err).Outcome == api.Unknown || !api.AsProblem(err).Retryable
	})
	if err == nil {
		return resp, nil
	}
	p := api.AsProblem(err)
	if !done { // the time ran out
		if p.Code != api.DiskFull && p.Code != api.Overloaded { // these come from a leader that responds
			p = api.NewProblem(api.NoLeader, "%s has no responsive leader; last error: %s", g, p.Detail)
		}
		p.RetryAfter = time.Second
	}
	return resp, p
}

// CheckLeader returns an error that names the leader of g, unless this node is the leader and is serving.
func (g *Group) CheckLeader() error {
	if g.Serving() {
		return nil
	}
	p := replica.NotLeader(g.ID)
	p.SlotMapVersion = g.catalogView().SlotMapVersion()
	if m, ok := g.peers.Member(g.findLeader()); ok {
		p.Leader = m.HTTP
	}
	return p
}

// callProblem turns the error of a call to a leader into a problem that says whether the call may have been
// applied.
func callProblem(group uint32, leader member.ID, err error) error {
	switch p, isProblem := errors.AsType[*api.Problem](err); {
	case err == nil:
		return nil
	case isProblem:
		return p
	case errors.Is(err, mesh.ErrNotSent):
		return api.NewProblem(api.NoLeader,
			"node %s, the leader of %s, is not responding: %v", leader.Name(), describe.ShardName(group), err)
	}
	return api.NewProblem(api.OutcomeUnknown,
		"node %s, the leader of %s, may have applied the request but did not respond: %v",
		leader.Name(), describe.ShardName(group), err)
}

// catchUpTimeout is how long CatchUp waits for this node's replica.
const catchUpTimeout = 10 * time.Second

// CatchUp waits until this node's replica has applied every command that was confirmed before the call.
func (g *Group) CatchUp(ctx context.Context) error {
	index, err := onLeader(ctx, g, rpc.MethodLastCommand, struct{}{}, g.lastCommandAsLeader)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if awaitIndex(ctx, g.Replica.LastCommand, index) != nil {
		return api.NewProblem(api.NoLeader, "this node has not caught up with %s yet; use another node", g)
	}
	return nil
}

// lastCommandAsLeader returns the index of the last command that the leader has applied.
func (g *Group) lastCommandAsLeader(ctx context.Context, _ struct{}) (index uint64, err error) {
	if !g.Serving() {
		return 0, replica.NotLeader(g.ID)
	}
	_, index = g.Replica.LastCommand()
	if !g.Replica.ConfirmLeadership(ctx) { // another leader may have confirmed more
		return 0, replica.NotLeader(g.ID)
	}
	return index, nil
}

// awaitIndex waits until a state machine has applied its log up to index. last is the machine's Last.
func awaitIndex(ctx context.Context, last func() (stamp, index uint64), index uint64) error {
	return poll.Until(ctx, time.Millisecond, func() bool { _, applied := last(); return applied >= index })
}
