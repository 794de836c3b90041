package raftnode

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// balanceEvery is how often a node runs balance.
const balanceEvery = 2 * time.Second

// balance spreads the leaders evenly over the nodes. Each call hands over at most one group.
func (gs *groups) balance(ctx context.Context) {
	for _, g := range gs.all {
		target := g.preferred()
		if !g.serving.Load() || g.isPinned() || target == "" || target == g.NodeID || !g.state.peers.IsCaughtUp(target, g.ID) {
			continue
		}
		err := g.TransferTo(ctx, target)
		if errors.Is(err, replica.ErrCantLead) {
			continue // nothing was attempted; other groups may still move
		}
		if err != nil {
			g.Logger.Warn("could not transfer leadership", "to", target, "error", err)
		} else {
			g.Logger.Info("transferred leadership to spread the load", "to", target)
		}
		return
	}
}

// preferred returns the node that should lead g: the first voter that is able to. Each group tries the voters
// in a different order, so the groups of a failed node spread over the other nodes.
func (g *group) preferred() member.ID {
	voters := g.Voters()
	k := len(voters)
	if k == 0 {
		return ""
	}
	// Groups that start at the same voter walk the list in alternating directions.
	start, step := int(g.ID)%k, 1
	if int(g.ID)/k%2 == 1 {
		step = k - 1
	}
	for i := range k {
		id := voters[(start+i*step)%k]
		if id == g.NodeID && !g.state.identity.Get().Removed || g.state.peers.CanLead(id) {
			return id
		}
	}
	return ""
}

// successors returns the peers that can take over the leadership of g, least loaded first.
func (g *group) successors() (ids []member.ID) {
	load := map[member.ID]int{}
	for _, other := range g.state.groups().all {
		load[other.Leader()]++
	}
	for _, id := range g.Voters() {
		if g.state.peers.CanLead(id) {
			ids = append(ids, id)
		}
	}
	slices.SortStableFunc(ids, func(a, b member.ID) int { return load[a] - load[b] })
	return ids
}
