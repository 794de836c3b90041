package group

import (
	"context"
	"errors"
	"slices"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// BalanceLeaders spreads the leaders evenly over the nodes. Each call hands over at most one group.
func (gs *Groups) BalanceLeaders(ctx context.Context) {
	for _, g := range gs.All() {
		target := g.preferredLeader()
		mayMove := g.Serving() && !g.isPinned() && !g.isForking()
		if !mayMove || !g.keepsUp(target) {
			continue
		}
		err := g.Replica.TransferTo(ctx, target)
		if errors.Is(err, replica.ErrCantLead) {
			continue // nothing was attempted; other groups may still move
		}
		if err != nil {
			g.logger.Warn("could not transfer leadership", "to", target, "error", err)
		} else {
			g.logger.Info("transferred leadership to spread the load", "to", target)
		}
		return
	}
}

// keepsUp reports whether another node has caught up with g, and its disk has not been stuck lately.
func (g *Group) keepsUp(id member.ID) bool {
	status, _ := g.peers.Status(id)
	r, _ := status.Replica(g.ID)
	return g.peers.IsCaughtUp(id, g.ID) && !r.SlowDisk
}

// preferredLeader returns the node that the placement names, if it can lead. Otherwise, it chooses among the voters
// that stay.
func (g *Group) preferredLeader() member.ID {
	goal, voters := holders(g.catalogView(), g.ID), g.Replica.Voters()
	if goal != nil && slices.Contains(voters, goal[0]) && g.canLead(goal[0]) {
		return goal[0]
	}
	if goal != nil && !slices.Contains(voters, goal[0]) && g.canLead(g.self) {
		return g.self // until the move is done
	}
	return preferredLeader(g.ID, voters, func(id member.ID) bool {
		return g.canLead(id) && (goal == nil || slices.Contains(goal, id))
	})
}

// preferredLeader returns the node that should lead a group: the first voter that is able to, or "". Each group tries
// the voters in a different order, so the groups of a failed node spread over the other nodes.
func preferredLeader(group uint32, voters []member.ID, canLead func(member.ID) bool) member.ID {
	n := len(voters)
	for i := range n {
		if int(group)/n%2 == 1 { // groups that start at the same voter walk the list in alternating directions
			i = n - i
		}
		if id := voters[(int(group)+i)%n]; canLead(id) {
			return id
		}
	}
	return ""
}

// canLead reports whether a voter, which may be this node, is able to lead.
func (g *Group) canLead(id member.ID) bool {
	return id == g.self && !g.cfg.NodeFile.Get().Removed || g.peers.CanLead(id)
}

// Successors returns the peers that can take over the leadership of g, least loaded first.
func (g *Group) Successors() (ids []member.ID) {
	for _, id := range g.Replica.Voters() {
		if g.peers.CanLead(id) {
			ids = append(ids, id)
		}
	}
	slices.SortStableFunc(ids, func(a, b member.ID) int { return g.groups.countLeaderships(a) - g.groups.countLeaderships(b) })
	return ids
}

// countLeaderships returns how many groups a node leads.
func (gs *Groups) countLeaderships(id member.ID) (n int) {
	for _, g := range gs.All() {
		if g.Replica.Leader() == id {
			n++
		}
	}
	return n
}

// TryHandOver tries once to hand over each group that this node leads, unless it is the only voter. led
// counts these groups, and stuck counts the ones that no peer can take over soon.
func (gs *Groups) TryHandOver(ctx context.Context) (led, stuck int) {
	for _, g := range gs.All() {
		if !g.Replica.IsLeader() || len(g.Replica.Voters()) == 1 {
			continue
		}
		led++
		canLeadSoon := false
		for _, id := range g.Successors() {
			if !g.peers.IsCaughtUp(id, g.ID) {
				canLeadSoon = true
				continue
			}
			err := g.Replica.TransferTo(ctx, id)
			canLeadSoon = canLeadSoon || !errors.Is(err, replica.ErrCantLead)
			if err == nil {
				break
			}
			g.logger.Debug("could not hand over leadership", "to", id, "error", err)
		}
		if !canLeadSoon {
			stuck++
		}
	}
	return led, stuck
}
