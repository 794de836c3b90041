package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// HandOver transfers leadership of all groups away from a node that is about to stop. The node will not
// lead again, and forwards new takes to the new leaders. HandOver returns when this node has handed over
// all that it can, or when ctx ends. If it is a group's only voter, it serves that group until Close.
func (n *Node) HandOver(ctx context.Context) error {
	n.draining.Add(1)
	n.peers.AskAll(ctx) // so that no peer transfers leadership to this node
	var led, stuck int
	err := poll.Until(ctx, 20*time.Millisecond, func() bool {
		led, stuck = n.groups().giveUpLeaderships(ctx)
		return led == stuck
	})
	switch {
	case err != nil:
		return fmt.Errorf("this node still leads %d shards: %w", led, err)
	case led > 0:
		return fmt.Errorf("no other healthy node can lead %d shards", led)
	}
	return nil
}

// Drain is HandOver for a node that keeps running. Until it restarts, the node answers, forwards
// and replicates, but leads nothing. If it is elected because the others have failed, it hands over
// again as soon as one of them can lead. If no other node can lead, Drain fails and changes
// nothing. Its errors are *api.Problem.
func (n *Node) Drain(ctx context.Context) error {
	if err := n.groups().checkFormed(); err != nil {
		return err
	}
	for _, g := range n.groups().all {
		if len(g.successors()) == 0 {
			return api.NewProblem(api.Conflict, "node %s must keep leading %s: no other healthy node can become leader", n.self.ID, g)
		}
	}
	if err := n.HandOver(ctx); err != nil {
		n.draining.Add(-1) // balance brings back what was handed over
		return api.NewProblem(api.Conflict, "node %s is not drained: %v", n.self.ID, err)
	}
	n.logger.Info("this node is drained and will not lead until it is restarted")
	return nil
}

// giveUpLeaderships tries once to hand over each group that this node leads, unless it is the only voter. led
// counts these groups, and stuck counts the ones that no peer can take over soon.
func (gs *groups) giveUpLeaderships(ctx context.Context) (led, stuck int) {
	for _, g := range gs.all {
		if g.Raft.State() != raft.Leader || len(g.Voters()) == 1 {
			continue
		}
		led++
		canLeadSoon := false
		for _, id := range g.successors() {
			if !g.state.peers.IsCaughtUp(id, g.ID) {
				canLeadSoon = true
				continue
			}
			err := g.TransferTo(ctx, id)
			canLeadSoon = canLeadSoon || !errors.Is(err, replica.ErrCantLead)
			if err == nil {
				break
			}
			g.Logger.Debug("could not hand over leadership", "to", id, "error", err)
		}
		if !canLeadSoon {
			stuck++
		}
	}
	return led, stuck
}
