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

// Drain hands over all leaderships of a node that is about to stop. The node will not lead again,
// and forwards new takes to the new leaders. Drain returns when this node has handed over all that
// it can, or when ctx ends. If it is a group's only voter, it serves that group until Close.
func (n *Node) Drain(ctx context.Context) error {
	n.draining.Add(1)
	n.peers.AskAll(ctx) // so that no peer hands a leadership to this node
	var left, stuck int
	err := poll.Until(ctx, 20*time.Millisecond, func() bool {
		left, stuck = n.groupList().giveUpLeaderships(ctx)
		return left == stuck
	})
	switch {
	case err != nil:
		return fmt.Errorf("this node still leads %d shards: %w", left, err)
	case left > 0:
		return fmt.Errorf("no other healthy node can lead %d shards", left)
	}
	return nil
}

// StandDown is Drain for a node that keeps running. Until its restart, the node answers, forwards
// and replicates, but leads nothing. If it is elected because the others have failed, it hands over
// again as soon as one of them can lead. If no other node can lead, StandDown fails and changes
// nothing. Its errors are *api.Problem.
func (n *Node) StandDown(ctx context.Context) error {
	if _, err := n.groupList().find(0); err != nil {
		return err
	}
	for _, g := range n.groupList() {
		if len(g.successors()) == 0 {
			return api.NewProblem(api.Conflict, "node %s must keep leading %s: no other healthy node can become leader", n.self.ID, g)
		}
	}
	if err := n.Drain(ctx); err != nil {
		n.draining.Add(-1) // balance brings back what was handed over
		return api.NewProblem(api.Conflict, "node %s is not drained: %v", n.self.ID, err)
	}
	n.logger.Info("this node is drained and will not lead until it is restarted")
	return nil
}

// giveUpLeaderships tries once to hand over all groups that this node leads and that have other
// voters. It returns how many groups that are, and how many of them no peer can lead soon.
func (gs groups) giveUpLeaderships(ctx context.Context) (left, stuck int) {
	for _, g := range gs {
		if g.Raft.State() != raft.Leader || len(g.Voters()) == 1 {
			continue
		}
		left++
		hope := false // that a peer can lead soon
		for _, id := range g.successors() {
			if !g.peers.IsCaughtUp(id, g.ID) {
				hope = true
				continue
			}
			err := g.TransferTo(ctx, id)
			hope = hope || !errors.Is(err, replica.ErrCantLead)
			if err == nil {
				break
			}
			g.Logger.Debug("could not hand over the leadership", "to", id, "error", err)
		}
		if !hope {
			stuck++
		}
	}
	return left, stuck
}
