package raftnode

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// findLeaderTimeout is how long to look for a leader that accepts a change. That is enough for an
// election, and a caller who waits for 5 s still learns that nothing was applied.
const findLeaderTimeout = 3 * time.Second

// findLeader returns the id of the group's leader as far as this node or its peers know, or "".
func (g *group) findLeader() member.ID {
	id := g.Leader()
	if !g.getsHeartbeats() && id != g.NodeID {
		return cmp.Or(g.state.peers.LeaderOf(g.ID), id)
	}
	return id
}

// getsHeartbeats is false for a replica that was removed or has lost its data.
func (g *group) getsHeartbeats() bool { return !g.state.identity.Get().Removed && !g.repair.isLost() }

// onLeader runs f on the leader of g: directly if this node is the leader, and otherwise by calling method.
// It retries only if nothing was applied and a retry may help. Errors are *api.Problem.
func onLeader[Req, Resp any](ctx context.Context, g *group, method uint8, req Req,
	f func(context.Context, Req) (Resp, error)) (Resp, error) {
	return onLeaderOrRedirect(ctx, g, false, method, req, f)
}

// onLeaderOrRedirect is like onLeader, but with noForward, a follower returns an error that names the leader.
func onLeaderOrRedirect[Req, Resp any](ctx context.Context, g *group, noForward bool, method uint8,
	req Req, f func(context.Context, Req) (Resp, error)) (resp Resp, err error) {
	timeout := findLeaderTimeout
	if d, ok := ctx.Deadline(); ok { // leave time to tell the caller that nothing was applied
		timeout = min(timeout, time.Until(d)*3/4)
	}
	deadline := time.Now().Add(timeout)
	for wait := 5 * time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
		if noForward && !g.serving.Load() {
			return resp, g.redirectToLeader()
		}
		if leader := g.findLeader(); leader == g.NodeID {
			resp, err = f(ctx, req)
		} else {
			err = g.callLeader(ctx, leader, method, groupCall[Req]{g.ID, req}, &resp)
		}
		if err == nil {
			return resp, nil
		}
		p := api.AsProblem(err)
		if p.Outcome == api.Unknown || !p.Retryable {
			return resp, p
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			if p.Code != api.DiskFull && p.Code != api.Overloaded { // these come from a leader that responds
				p = api.NewProblem(api.NoLeader, "%s has no responsive leader; last error: %s", g, p.Detail)
			}
			p.RetryAfter = time.Second
			return resp, p
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// redirectToLeader returns an error that names the leader of g.
func (g *group) redirectToLeader() error {
	p := replica.NotLeader(g.ID)
	p.SlotMapVersion = g.state.catalog.View().SlotMapVersion()
	if m, ok := g.state.peers.Member(g.findLeader()); ok {
		p.Leader = m.HTTP
	}
	return p
}

// callLeader calls the leader of g; leader is "" if there is none. Its errors are *api.Problem.
func (g *group) callLeader(ctx context.Context, leader member.ID, method uint8, req, resp any) error {
	m, ok := g.state.peers.Member(leader)
	if leader == "" || !ok {
		return api.NewProblem(api.NoLeader, "%s has no leader at the moment", g)
	}
	return callProblem(g.ID, leader, g.state.peers.Call(ctx, m, method, req, resp))
}

// callProblem turns the error of a call to a leader into a problem that says whether the call may have been
// applied.
func callProblem(group uint32, leader member.ID, err error) error {
	var p *api.Problem
	switch {
	case err == nil:
		return nil
	case errors.As(err, &p):
		return p
	case errors.Is(err, mesh.ErrNotSent):
		return api.NewProblem(api.NoLeader, "node %s, the leader of %s, is not responding: %v", leader, replica.Name(group), err)
	}
	return api.NewProblem(api.OutcomeUnknown, "node %s, the leader of %s, may have applied the request but did not respond: %v",
		leader, replica.Name(group), err)
}

// catchUpTimeout is how long catchUp waits for this node's replica.
const catchUpTimeout = 10 * time.Second

// catchUp waits until this node's replica has applied every command that was confirmed before the call.
func (g *group) catchUp(ctx context.Context) error {
	index, err := onLeader(ctx, g, peers.MethodLastCommand, struct{}{}, g.lastCommand)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	applied := func() bool { _, last := g.Machine.Last(); return last >= index }
	if poll.Until(ctx, 5*time.Millisecond, applied) != nil {
		return api.NewProblem(api.NoLeader, "this node has not caught up with %s yet; use another node", g)
	}
	return nil
}

// lastCommand runs on the leader, and returns the index of the last command that it has applied.
func (g *group) lastCommand(ctx context.Context, _ struct{}) (index uint64, err error) {
	if !g.serving.Load() {
		return 0, replica.NotLeader(g.ID)
	}
	_, index = g.Machine.Last()
	if replica.Await(ctx, g.Raft.VerifyLeader()) != nil { // another leader may have confirmed more
		return 0, replica.NotLeader(g.ID)
	}
	return index, nil
}
