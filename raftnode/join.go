package raftnode

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// How a node joins a running cluster:
//
//  1. Every second, it asks all members to admit it.
//  2. With Config.AutoApprove, the catalog's leader adds it as a nonvoter. Otherwise, the node gets no
//     data until an operator approves it (approve.go).
//  3. Once it is in the catalog's group, the leaders of the shards add it as a nonvoter, too.
//  4. When it has caught up with all groups, each leader promotes it to a voter.

// joinGroups asks the other members to add this node to their groups. It returns true if there is
// nothing to ask for: the node is a voter in all groups, or was removed.
func (n *Node) joinGroups(ctx context.Context) bool {
	lacksVote := func(g *group) bool { return !g.IsVoter(n.self.ID) }
	if n.Removed() || !slices.ContainsFunc(n.groups().all, lacksVote) {
		return true
	}
	for _, m := range n.peers.Others() {
		callCtx, cancel := context.WithTimeout(ctx, peers.CallTimeout)
		var members []Member
		if err := n.peers.Call(callCtx, m, peers.MethodAdmit, n.self, &members); err != nil {
			n.logger.Debug("could not ask to be added", "peer", m.ID, "error", err)
		}
		cancel()
		n.peers.Learn(members)
		if len(members) > 0 && !n.unapproved.Swap(true) {
			n.logger.Warn(n.approvalMessage())
		}
	}
	return false
}

// admit adds m as a nonvoter to the groups that this node leads. If m needs approval first, admit returns the
// members instead, so that m can make itself known to all of them.
func (gs *groups) admit(ctx context.Context, m *Member) (members []Member, err error) {
	catalog, err := gs.find(catalogID)
	if err != nil {
		return nil, err
	}
	if catalog.state.isRemoved(m.ID) {
		return nil, removedProblem(m.ID)
	}
	if !catalog.IsMember(m.ID) && catalog.needsApproval(*m) {
		return catalog.members(), nil
	}
	for _, g := range gs.all {
		if !g.serving.Load() || g.IsMember(m.ID) {
			continue
		}
		g.state.peers.Learn([]Member{*m})
		if _, err := g.addMember(ctx, *m); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// addMember runs on the leader, and adds a node as a nonvoter.
func (g *group) addMember(ctx context.Context, m Member) (none struct{}, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return none, err
	}
	defer unlock()
	if g.IsMember(m.ID) {
		return none, nil
	}
	if g.state.isRemoved(m.ID) {
		return none, removedProblem(m.ID)
	}
	if _, ok := g.memberNamed(m.ID.Name()); ok {
		return none, api.NewProblem(api.Conflict,
			"there is already a node %s in this cluster; if it has lost its disk, run 'rlstore cluster replace %[1]s'", m.ID)
	}
	g.Logger.Info("a new node is joining", "peer", m.ID, "raft", m.Raft)
	return none, g.awaitCommit(ctx, g.Raft.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.Raft), 0, replica.EnqueueTimeout))
}

// promote gives a vote to the nodes that have caught up with every group, in the groups that this
// node leads.
func (gs *groups) promote(ctx context.Context) {
	for _, g := range gs.all {
		if !g.serving.Load() || !g.membersLock.TryAcquire(1) {
			continue
		}
		for _, s := range g.Servers() {
			id := member.ID(s.ID)
			if s.Suffrage != raft.Nonvoter || !gs.isCaughtUp(id) || g.state.isRemoved(id) {
				continue
			}
			// Ask again, because a voter that is down makes every majority harder to reach.
			m, ok := g.state.peers.Member(id)
			if !ok {
				continue
			}
			if _, err := g.state.peers.Ask(ctx, m); err != nil || !gs.isCaughtUp(id) {
				continue
			}
			g.Logger.Info("a new node has caught up and is becoming a voter", "peer", id)
			if err := replica.Await(ctx, g.Raft.AddVoter(s.ID, s.Address, 0, replica.EnqueueTimeout)); err != nil {
				g.Logger.Warn("could not make a node a voter; trying again", "peer", id, "error", err)
			}
		}
		g.membersLock.Release(1)
	}
}
