package group

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// A leader leaves quickly if another node is fitter, and comes back slowly. So a link that flaps moves nothing back and forth.

// YieldToFitter transfers leadership of each group that another node is fitter to lead, and reports whether there
// was any.
func (gs *Groups) YieldToFitter(ctx context.Context) bool {
	var (
		transfers sync.WaitGroup // at once, because a node that can't be called takes a heartbeat to notice each one's end
		moved     atomic.Bool
		asked     = map[member.ID]bool{}
	)
	for _, g := range gs.All() {
		if !g.Replica.IsLeader() || g.Fitness(g.self).IsBest() || g.Replica.DiskStuck() { // it abdicates if need be
			continue
		}
		fitter := slices.DeleteFunc(g.Successors(), func(id member.ID) bool {
			// Its status may be a second old, and what has hit this node may have hit it, too.
			if m, ok := g.peers.Member(id); ok && !asked[id] && g.beatsThisNode(id) && g.peers.CanCall(id) {
				_, err := g.peers.Ask(ctx, m)
				asked[id] = err == nil
			}
			return !asked[id] || !g.beatsThisNode(id) || !g.peers.IsCaughtUp(id, g.ID)
		})
		flaw := g.Fitness(g.self).Flaw()
		transfers.Go(func() {
			for _, id := range fitter {
				if err := g.Replica.TransferTo(ctx, id); err != nil {
					g.logger.Debug("could not transfer leadership", "to", id, "error", err)
					continue
				}
				g.logger.Info("transferred leadership to a healthier node", "to", id, "reason", "this node "+flaw)
				moved.Store(true)
				return
			}
		})
	}
	transfers.Wait()
	return moved.Load()
}

// BalanceLeaders spreads the leaders evenly over the fittest nodes. Each call transfers leadership of at most
// one group.
func (gs *Groups) BalanceLeaders(ctx context.Context) {
	for _, g := range gs.All() {
		if !g.Serving() || g.isPinned() || g.isForking() {
			continue
		}
		target := g.preferredLeader()
		if g.peers.LinksOf(target).Unsteady || !g.peers.IsCaughtUp(target, g.ID) || g.beatsThisNode(target) { // YieldToFitter checks that first
			continue
		}
		if g.hasPenalty(target) {
			continue
		}
		err := g.Replica.TransferTo(ctx, target)
		if errors.Is(err, replica.ErrCantLead) {
			continue // nothing was attempted; other groups may still move
		}
		if !errors.Is(err, replica.ErrBusy) {
			g.noteHandover(target)
		}
		if err != nil {
			g.logger.Warn("could not transfer leadership", "to", target, "error", err)
		} else {
			g.logger.Info("transferred leadership to spread the load", "to", target)
		}
		return
	}
}

// preferredLeader returns the node that the placement names, if none is fitter. Otherwise, it chooses among the voters
// that stay.
func (g *Group) preferredLeader() member.ID {
	goal, voters := assignedNodes(g.catalogView(), g.ID), g.Replica.Voters()
	isFittest := func(id member.ID) bool {
		own := g.Fitness(id)
		return own.AcceptsHandovers() && !slices.ContainsFunc(voters, func(other member.ID) bool { return g.Fitness(other).Beats(own) })
	}
	if goal != nil && isFittest(goal[0]) {
		return goal[0]
	}
	if goal != nil && !slices.Contains(voters, goal[0]) && isFittest(g.self) {
		return g.self // until the move is done
	}
	return preferredLeader(g.ID, voters, func(id member.ID) bool {
		return isFittest(id) && (goal == nil || slices.Contains(goal, id))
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

// TryTransferLeadership tries once to transfer leadership of each group that this node leads, unless it is the only
// voter. led counts these groups, and stuck counts the ones that no peer can take over soon.
func (gs *Groups) TryTransferLeadership(ctx context.Context) (led, stuck int) {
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
			g.logger.Debug("could not transfer leadership", "to", id, "error", err)
		}
		if !canLeadSoon {
			stuck++
		}
	}
	return led, stuck
}
