package group

import (
	"context"
	"errors"
	"slices"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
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

// holders returns the nodes that should be a group's voters, its preferred leader first. It returns nil if all should.
func holders(view *catalogfsm.View, group uint32) (ids []member.ID) {
	if int(group) < len(view.Placement.Holders) {
		for _, id := range view.Placement.Holders[group] {
			ids = append(ids, member.ID(id))
		}
	}
	return ids
}

// move takes the steps that are possible now. A voter goes only if there are more than the placement has.
func (g *Group) move(ctx context.Context) error {
	goal := holders(g.catalogView(), g.ID)
	if goal == nil {
		return nil
	}
	for _, id := range goal {
		if !slices.Contains(goal, g.self) && g.Replica.IsVoter(id) && g.checkSuccessor(ctx, id) == nil &&
			g.Replica.TransferTo(ctx, id) == nil {
			return nil
		}
	}

	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if g.isForking() { // the child's founders need their replicas of this shard
		return nil
	}
	errs := []error{g.shed(ctx, goal)}
	for _, id := range goal {
		if !g.Replica.IsVoter(id) && !g.cfg.RemovalBegun(id) {
			errs = append(errs, g.bringIn(ctx, id), g.shed(ctx, goal))
		}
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

// shed removes the other members that the group can do without. In the catalog, they only lose their votes.
func (g *Group) shed(ctx context.Context, goal []member.ID) error {
	for {
		voters, zones := g.Replica.Voters(), g.catalogView().Placement.Zones
		surplus := slices.DeleteFunc(g.Replica.Servers(), func(s replica.Server) bool {
			needed := s.Voter && len(voters) <= len(goal) || !s.Voter && g.ID == CatalogID
			return needed || s.ID == g.self || slices.Contains(goal, s.ID)
		})
		if len(surplus) == 0 {
			return nil
		}
		// The voter that adds the least safety goes first.
		redundancy := func(s replica.Server) (n int) {
			for _, id := range voters {
				if !s.Voter || g.peers.IsSilent(s.ID) || id != s.ID && zones[string(id)] == zones[string(s.ID)] {
					n++
				}
			}
			return n
		}
		id := slices.MaxFunc(surplus, func(a, b replica.Server) int { return redundancy(a) - redundancy(b) }).ID
		if _, err := g.checkRemovalAsLeader(ctx, id.Name()); err != nil {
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
