package raftnode

import (
	"cmp"
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// How a node is removed permanently. The node that gets the request coordinates:
//
//  1. It asks the leader of every group whether the group would keep a majority without the node.
//  2. It records in the catalog that the node is removed. From then on, the node can't join
//     again, get a vote or become leader. The node itself learns it from the catalog, or from
//     the next status of a peer.
//  3. It asks each group's leader to remove the node from the group, the catalog last. If the
//     node itself is the leader, it hands over first.
//
// Each step can be repeated, so a new request completes an interrupted removal.

// RemoveMember removes a node from every group permanently. Its errors are *api.Problem.
func (n *Node) RemoveMember(ctx context.Context, name string) error {
	return n.remove(ctx, name, "")
}

// remove implements RemoveMember. If expected is set and the name now belongs to another id, it does nothing.
func (n *Node) remove(ctx context.Context, name string, expected member.ID) error {
	catalog, err := n.groups().find(catalogID)
	if err != nil {
		return err
	}
	var id member.ID
	for _, g := range n.groups().all {
		found, err := onLeader(ctx, g, peers.MethodCheckRemoval, name, g.checkRemoval)
		if err != nil {
			return err
		}
		id = cmp.Or(found, id)
	}
	if id == "" {
		if slices.ContainsFunc(n.catalog.View().Removed, func(id string) bool { return member.ID(id).Name() == name }) {
			return nil
		}
		return api.NewProblem(api.NotFound, "there is no node %s in this cluster", name)
	}
	if expected != "" && id != expected {
		return nil
	}
	if !n.isRemoved(id) {
		if _, err := n.ChangeCatalog(ctx, catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: string(id)}}, false); err != nil {
			return err
		}
	}
	for _, g := range append(slices.Clone(n.groups().all[1:]), catalog) {
		if _, err := onLeader(ctx, g, peers.MethodRemove, id, g.removeMember); err != nil {
			return unfinishedProblem(id, "removed", err)
		}
	}
	n.logger.Info("the cluster has removed a node", "removed", id)
	awaitApplied(ctx, func() bool { return !catalog.IsMember(id) })
	return nil
}

// checkRemoval runs on the leader. It fails unless a majority of the remaining voters responds. It
// returns the node's id, or "" if the node is not a member.
func (g *group) checkRemoval(ctx context.Context, name string) (id member.ID, err error) {
	if !g.serving.Load() {
		return "", replica.NotLeader(g.ID)
	}
	m, _ := g.memberNamed(name)
	id = m.ID
	voters := g.Voters()
	if !slices.Contains(voters, id) {
		return id, nil
	}
	remaining := slices.DeleteFunc(voters, func(v member.ID) bool { return v == id })
	responds := func(voter member.ID) bool {
		if voter == g.NodeID {
			return true
		}
		m, known := g.state.peers.Member(voter)
		if !known || g.state.peers.IsSilent(voter) {
			return false
		}
		s, err := g.state.peers.Ask(ctx, m) // its last status may be 3 s old
		r, ok := s.Replica(g.ID)
		return err == nil && ok && !r.Lost
	}
	down := slices.DeleteFunc(slices.Clone(remaining), responds)
	switch {
	case len(remaining) == 0:
		return id, api.NewProblem(api.Conflict, "node %s is the only voter in %s", id, g)
	case len(remaining)-len(down) <= len(remaining)/2:
		return id, api.NewProblem(api.Conflict, "without node %s, %s would lose its majority: "+
			"of the other %d voters, these are not responding: %s; start or remove them first",
			id, g, len(remaining), member.Names(down))
	}
	return id, nil
}

// removeMember runs on the leader, and removes a node from the group.
func (g *group) removeMember(ctx context.Context, id member.ID) (none struct{}, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return none, err
	}
	defer unlock()
	if found, err := g.checkRemoval(ctx, id.Name()); err != nil || found != id {
		return none, err
	}
	if id == g.NodeID {
		if _, err := g.transfer(ctx, ""); err != nil {
			return none, err
		}
		return none, replica.NotLeader(g.ID) // so that the caller asks the next leader
	}
	if err := g.awaitCommit(ctx, g.Raft.RemoveServer(raft.ServerID(id), 0, replica.EnqueueTimeout)); err != nil {
		return none, err
	}
	g.Logger.Info("removed a node", "removed", id)
	return none, nil
}

// ReplaceMember removes a node that has lost its disk, and adds the node that has started with the
// same name and an empty data directory. Its errors are *api.Problem.
func (n *Node) ReplaceMember(ctx context.Context, name string) error {
	if err := n.groups().checkFormed(); err != nil {
		return err
	}
	old, isMember := n.groups().catalog.memberNamed(name)
	if isMember {
		if _, err := n.peers.Ask(ctx, old); err == nil {
			return api.NewProblem(api.Conflict, "node %s is a member and is responding at %s; to replace it, stop it first", name, old.Raft)
		}
	}
	m, err := awaitJoinRequest(ctx, n.peers, name)
	if err != nil {
		return err
	}
	if isMember {
		if err := n.remove(ctx, name, old.ID); err != nil {
			return err
		}
	}
	err = n.addToAllGroups(ctx, m)
	if isMember && err != nil && api.AsProblem(err).Outcome != api.Unknown {
		return unfinishedProblem(m.ID, "replaced", err)
	}
	return err
}

// removedProblem is the error for a change that would bring a removed node back.
func removedProblem(id member.ID) error {
	return api.NewProblem(api.Conflict, "node %s was removed from this cluster; %s", id, member.ReuseHint)
}

// removedMessage is what a removed node logs, and reports in its readiness check.
const removedMessage = "this node was removed from the cluster; " + member.ReuseHint

// recordOwnRemoval records that the cluster has removed this node, if the catalog or a peer says so.
// The node keeps running, so that it can say so and redirect clients.
func (n *Node) recordOwnRemoval(context.Context) {
	saysRemoved := func(m Member) bool { s, _ := n.peers.Status(m.ID); return s.YouAreRemoved }
	if !n.Removed() && (n.RemovalStarted() || slices.ContainsFunc(n.peers.Members(), saysRemoved)) {
		n.logger.Error(removedMessage)
		if err := n.identity.Update(func(id *disk.Identity) error { id.Removed = true; return nil }); err != nil {
			n.logger.Warn("could not record that this node was removed; trying again", "error", err)
		}
	}
	if n.Removed() {
		for _, g := range n.groups().all {
			g.StopElections()
		}
	}
}

// Removed reports whether the cluster has removed this node.
func (n *Node) Removed() bool { return n.identity.Get().Removed }

// RemovalStarted reports whether the cluster has removed this node or is removing it.
func (n *Node) RemovalStarted() bool { return n.Removed() || n.isRemoved(n.self.ID) }
