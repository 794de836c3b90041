package group

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// FindLeaderTimeout is how long to look for a leader that accepts a change. That is enough for an
// election, and a caller who waits for 5 s still learns that nothing was applied.
const FindLeaderTimeout = 3 * time.Second

// findLeader returns the member id of the group's leader as far as this node or its peers know, or "".
func (g *Group) findLeader() member.ID {
	if id := g.newerLeader(); id != "" {
		return id
	}
	id := g.Replica.Leader()
	if id != g.self && !g.getsHeartbeats() {
		return cmp.Or(g.peers.LeaderOf(g.ID), id)
	}
	if id != g.self && g.isCutOffByMove() {
		id, _ = g.peers.ServingLeader(g.ID)
	}
	return id
}

// newerLeader returns a leader that has announced itself, if this node's replica can't know better. Otherwise, it
// returns "". A replica that waits for its disk hears from no leader, and may even believe that it still is one. Nor does one
// whose port can't be reached, although its node can call the leader.
func (g *Group) newerLeader() member.ID {
	term := g.Replica.Term()
	if g.Replica.DiskStuck() {
		return g.peers.LeaderSince(g.ID, term)
	}
	if id := g.Replica.Leader(); id == "" || id != g.self && time.Since(g.Replica.LastContact()) > g.cfg.ElectionTimeout {
		if id := g.peers.LeaderSince(g.ID, term); id != "" && g.peers.CanCall(id) {
			return id
		}
	}
	return g.peers.LeaderSince(g.ID, term+1)
}

// FindLeader returns the member id of a group's leader, or "". This node need not have the group.
func (gs *Groups) FindLeader(group uint32) member.ID {
	if g, err := gs.Group(group); err == nil {
		return g.findLeader()
	}
	id, _ := gs.cfg.Peers.ServingLeader(group)
	return id
}

// isCutOffByMove reports whether a shard's replica may hear nothing because it is no member yet, or no longer one.
func (g *Group) isCutOffByMove() bool {
	return g.ID != CatalogID && g.catalogView().HasGrown() && !g.Replica.IsLeader() &&
		(!g.isWanted() || time.Since(g.Replica.LastContact()) > g.cfg.ElectionTimeout && !g.Replica.IsVoter(g.self))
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
	local := func(ctx context.Context) (err error) {
		resp, err = f(ctx, req)
		return err
	}
	err = callLeader(ctx, g.cfg, g.ID, g.findLeader, method, req, &resp, local)
	return resp, err
}

// onLeaderOf is like [onLeader], for a group that this node may lack. find and f are those of its [handler].
func onLeaderOf[G, Req, Resp any](ctx context.Context, gs *Groups, group uint32, method uint8, req Req,
	find func(uint32) (G, error), f func(G, context.Context, Req) (Resp, error)) (resp Resp, err error) {
	local := func(ctx context.Context) error {
		g, err := find(group)
		if err != nil {
			return err
		}
		resp, err = f(g, ctx, req)
		return err
	}
	err = gs.CallLeader(ctx, group, method, req, &resp, local)
	return resp, err
}

// CallLeader sends req to the leader of a group, and decodes its answer into resp. If this node is the leader, it runs
// local instead. It retries only if nothing was applied and a retry may help. Errors are *api.Problem.
func (gs *Groups) CallLeader(ctx context.Context, group uint32, method uint8, req, resp any,
	local func(context.Context) error) error {
	if err := gs.checkID(group); err != nil {
		return err
	}
	findLeader := func() member.ID { return gs.FindLeader(group) }
	return callLeader(ctx, gs.cfg, group, findLeader, method, req, resp, local)
}

func callLeader(ctx context.Context, cfg *Config, group uint32, findLeader func() member.ID,
	method uint8, req, resp any, local func(context.Context) error) (err error) {
	name := describe.ShardName(group)
	done := poll.Within(ctx, rpc.TimeWithin(ctx, FindLeaderTimeout), 20*time.Millisecond, func() bool {
		next, leader := cfg.Peers.NextLeader(group), findLeader()
		switch m, known := cfg.Peers.Member(leader); {
		case leader == cfg.Self.ID:
			err = local(ctx)
		case known:
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			if onlyReads(method) { // the old leader may never answer
				defer context.AfterFunc(next, cancel)()
			}
			call := rpc.GroupCall[any]{Group: group, Request: req}
			err = callProblem(group, leader, rpc.Call(ctx, cfg.Port, m, method, call, resp))
			if err != nil && onlyReads(method) && api.AsProblem(err).Outcome == api.Unknown {
				err = api.NewProblem(api.NoLeader, "node %s, the leader of %s, did not respond", leader.NodeID(), name)
			}
		default:
			err = api.NewProblem(api.NoLeader, "%s has no leader at the moment", name)
		}
		return err == nil || api.AsProblem(err).Outcome == api.Unknown || !api.AsProblem(err).Retryable
	})
	if err == nil {
		return nil
	}
	p := api.AsProblem(err)
	if !done { // the time ran out
		if p.Code != api.DiskFull && p.Code != api.Overloaded { // these come from a leader that responds
			p = api.NewProblem(api.NoLeader, "%s has no responsive leader; last error: %s", name, p.Detail)
		}
		p.RetryAfter = time.Second
	}
	return p
}

// onlyReads reports whether a call to a leader changes nothing, so that it can be repeated if its answer is lost.
func onlyReads(method uint8) bool {
	return method == rpc.MethodLastCommand || method == rpc.MethodSummarize || method == rpc.MethodCheckRemoval
}

// CheckLeader returns an error that names the leader of a group, unless this node is the leader and is serving.
func (gs *Groups) CheckLeader(group uint32) error {
	if g, err := gs.Group(group); err == nil && g.Serving() && g.newerLeader() == "" {
		return nil
	}
	if err := gs.checkID(group); err != nil {
		return err
	}
	p := replica.NotLeader(group)
	p.SlotMapVersion = gs.cfg.CatalogMachine.View().SlotMapVersion()
	if m, ok := gs.cfg.Peers.Member(gs.FindLeader(group)); ok {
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
			"node %s, the leader of %s, is not responding: %v", leader.NodeID(), describe.ShardName(group), err)
	}
	return api.NewProblem(api.OutcomeUnknown,
		"node %s, the leader of %s, may have applied the request but did not respond: %v",
		leader.NodeID(), describe.ShardName(group), err)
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

// ConfirmLeader returns an error unless this node is serving as the leader, and a majority confirms that.
func (g *Group) ConfirmLeader(ctx context.Context) error {
	_, err := g.lastCommandAsLeader(ctx, struct{}{})
	return err
}

// Staleness returns how long ago this replica last heard from its leader. It is 0 on a leader that hears from its
// followers. known is false until the replica has heard from a leader.
func (g *Group) Staleness() (_ time.Duration, known bool) {
	if !g.Serving() {
		heard := g.Replica.LastContact()
		if heard.IsZero() {
			return 0, false
		}
		return time.Since(heard), true
	}
	silence := time.Since(g.Replica.ConfirmedAt())
	if silence > g.cfg.ElectionTimeout/3 { // it may have been replaced
		return silence, true
	}
	return 0, true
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
func awaitIndex(ctx context.Context, last func() (timestamp, index uint64), index uint64) error {
	return poll.Until(ctx, time.Millisecond, func() bool { _, applied := last(); return applied >= index })
}
