package group

import (
	"context"
	"errors"
	"slices"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// followPlacement changes the group's members towards the catalog's placement, until ctx ends. It runs on the leader.
func (g *Group) followPlacement(ctx context.Context) {
	poll.Every(ctx, placeEvery, func(ctx context.Context) {
		if view := g.catalogView(); !view.IsPlaced() && len(view.RemovedMembers) == 0 || !g.groups.catalogCurrent() {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, 2*rpc.Timeout)
		defer cancel()
		if err := errors.Join(g.removeDeparted(ctx), g.move(ctx)); err != nil {
			g.logger.Debug("could not move a replica; trying again", "error", err)
		}
	})
}

// assignedNodes returns the nodes that should be a group's voters, its preferred leader first. It returns nil if
// all should.
func assignedNodes(view *catalogfsm.View, group uint32) (ids []member.ID) {
	if int(group) < len(view.Placement.AssignedNodes) {
		for _, id := range view.Placement.AssignedNodes[group] {
			ids = append(ids, member.ID(id))
		}
	}
	return ids
}

// move takes the steps that are possible now. A voter goes only if there are more than the placement has.
func (g *Group) move(ctx context.Context) error {
	goal := assignedNodes(g.catalogView(), g.ID)
	if goal == nil || g.makeWay(ctx, goal) {
		return nil
	}
	err := g.changeMembers(ctx, goal)
	if len(g.Replica.Voters()) > len(goal) { // this node may be the next to go
		g.makeWay(ctx, goal)
	}
	return err
}

// makeWay transfers leadership to one of the group's assigned nodes, if this node is none. It reports whether it has.
func (g *Group) makeWay(ctx context.Context, goal []member.ID) bool {
	return !slices.Contains(goal, g.self) && slices.ContainsFunc(goal, func(id member.ID) bool {
		return g.Replica.IsVoter(id) && g.checkSuccessor(ctx, id) == nil && g.Replica.TransferTo(ctx, id) == nil
	})
}

func (g *Group) changeMembers(ctx context.Context, goal []member.ID) error {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if g.isForking() { // the child's founders need their replicas of this shard
		return nil
	}
	errs := []error{g.shed(ctx, goal, false)}
	for _, id := range goal {
		if g.Replica.IsVoter(id) || g.cfg.RemovalBegun(id) {
			continue
		}
		errs = append(errs, g.bringIn(ctx, id))
		errs = append(errs, g.shed(ctx, goal, g.Replica.IsVoter(id)))
	}
	return errors.Join(errs...)
}

// removeDeparted finishes a shard's part in the removal of nodes, in case the operator's request has ended. Such a node
// never starts again, but an election after a power failure would wait for its vote.
func (g *Group) removeDeparted(ctx context.Context) (err error) {
	for _, s := range g.Replica.Servers() {
		if err == nil && g.ID != CatalogID && g.cfg.RemovalBegun(s.ID) && !g.isForking() {
			_, err = g.removeMemberAsLeader(ctx, s.ID)
		}
	}
	return err
}

// bringIn adds a node once it has opened its replica, or gives it a vote once it has caught up.
func (g *Group) bringIn(ctx context.Context, id member.ID) (err error) {
	status, _ := g.peers.Status(id)
	switch r, opened := status.Replica(g.ID); {
	case !opened || r.AwaitsDemotion:
		return nil
	case !g.Replica.IsMember(id):
		g.logger.Info("copying the shard to a node", "peer", id)
		return g.Replica.AddNonvoter(ctx, status.Member)
	}
	if status, err = g.peers.Ask(ctx, status.Member); err != nil { // its last status may be 3 s old
		return err
	}
	if r, _ := status.Replica(g.ID); r.Incomplete || r.LastCommand == 0 || !g.peers.IsCaughtUp(id, g.ID) {
		return nil
	}
	g.logger.Info("a node has caught up and is becoming a voter", "peer", id)
	return g.Replica.Promote(ctx, status.Member)
}

// canStore reports whether g can count on a node's replica. The node may be this one.
func (g *Group) canStore(id member.ID) bool {
	if id == g.self {
		return !g.cfg.DiskLow()
	}
	status, _ := g.peers.Status(id)
	return status.CanStore(g.ID)
}

// shed removes the other members that the group can do without. In the catalog, they only lose their votes. promoted
// says that the group has just got a healthy voter, so another can go in exchange.
func (g *Group) shed(ctx context.Context, goal []member.ID, promoted bool) error {
	for ; ; promoted = false {
		id := g.roster(goal).nextToGo(promoted)
		if id == "" {
			return nil
		}
		if _, err := g.checkRemovalAsLeader(ctx, id.NodeID()); err != nil {
			return err
		}
		remove := g.Replica.Remove
		if g.ID == CatalogID {
			remove = g.Replica.Demote
		}
		if err := remove(ctx, id); err != nil {
			return err
		}
		g.logger.Info("a node is no longer needed as a voter", "peer", id)
	}
}
