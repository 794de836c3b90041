package raftnode

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/group"
)

// CheckLeader returns nil if this node leads the group. Otherwise, it returns a problem that names the leader.
func (n *Node) CheckLeader(groupID uint32) error { return n.groups.CheckLeader(groupID) }

// Transfer moves the leadership of a group. See [group.Groups.Transfer].
func (n *Node) Transfer(ctx context.Context, groupID uint32, to string) (leader string, err error) {
	return n.groups.Transfer(ctx, groupID, to)
}

// TransferLeadership transfers leadership of all groups away from a node that is about to stop. From then on, it accepts
// no transfers, and forwards new takes to the new leaders. TransferLeadership returns when this node has transferred
// leadership wherever it can and the others follow the new leaders, or when ctx ends. If it is a group's only voter,
// it serves that group until Close.
func (n *Node) TransferLeadership(ctx context.Context) error {
	n.leadershipBlocks.Add(1)
	n.peers.AskAll(ctx) // so that no peer transfers leadership to this node
	defer n.awaitFollowers(ctx)
	var led, stuck int
	err := poll.Until(ctx, 20*time.Millisecond, func() bool {
		led, stuck = n.groups.TryTransferLeadership(ctx)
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

// followTimeout is how long a node that stops waits for the others to follow the new leaders. A voter needs eight syncs
// for a new term and a vote, so it covers syncs of half a second.
const followTimeout = 5 * time.Second

// awaitFollowers waits until each voter that keeps up knows the new leaders. One with a slow disk answers no heartbeat
// while it writes its vote. If this node stopped meanwhile, a new leader would lose its majority and step down.
func (n *Node) awaitFollowers(ctx context.Context) {
	poll.Within(ctx, followTimeout, 20*time.Millisecond, func() bool {
		isSettled := true
		for _, m := range n.peers.Others() {
			isVoting := func(g *group.Group) bool { return g.HasYetToFollow(m.ID) }
			if n.peers.CanCall(m.ID) && slices.ContainsFunc(n.groups.All(), isVoting) {
				_, _ = n.peers.Ask(ctx, m)
				isSettled = isSettled && !slices.ContainsFunc(n.groups.All(), isVoting)
			}
		}
		return isSettled
	})
}

// Drain is TransferLeadership for a node that keeps running. Until it restarts, the node answers, forwards
// and replicates, but leads nothing. If it is elected because the others have failed, it transfers leadership
// again as soon as one of them can lead. If no other node can lead, or one that is needed is
// behind, Drain fails and changes nothing. Its errors are *api.Problem.
func (n *Node) Drain(ctx context.Context) error {
	if _, err := n.groups.Catalog(); err != nil {
		return err
	}
	for _, g := range n.groups.All() {
		switch successors := g.Successors(); {
		case !g.Replica.IsMember(n.self.ID):
		case len(successors) == 0:
			return api.NewProblem(api.Conflict,
				"node %s is not drained: no other healthy node can become leader of %s", n.self.ID.NodeID(), g)
		case !n.isDrainedOrFull() && g.Fitness(successors[0]).HasFewerCallers(g.Fitness(n.self.ID)):
			return api.NewProblem(api.Conflict, "node %s is not drained: the others have a broken link, so takes would fail; "+
				"first fix the link shown by 'rlstore status'", n.self.ID.NodeID())
		}
	}
	if n.laggardsNeededToStop() != nil { // one may have caught up since its last status
		n.peers.AskAll(ctx)
	}
	if behind := n.laggardsNeededToStop(); behind != nil {
		return api.NewProblem(api.Conflict, "node %s is not drained: takes would stall if it stopped; "+
			"first let %s catch up", n.self.ID.NodeID(), describe.And(behind))
	}
	if err := n.TransferLeadership(ctx); err != nil {
		n.leadershipBlocks.Add(-1) // balancing will bring the groups back
		return api.NewProblem(api.Conflict, "node %s is not drained: %v", n.self.ID.NodeID(), err)
	}
	n.logger.Info("this node is drained; until it restarts, it leads only if no other node can")
	return nil
}

// laggardsNeededToStop names the other nodes that are behind, if the cluster can't do without this node.
func (n *Node) laggardsNeededToStop() (names []string) {
	cluster := n.Cluster()
	if health.CanStop(&cluster, n.Name()) {
		return nil
	}
	for _, other := range cluster.Nodes {
		if other.ID != n.Name() && health.Behind(&cluster, other.ID) {
			names = append(names, other.ID)
		}
	}
	return names
}

// isDrainedOrFull reports whether this node should lead only what no other can.
func (n *Node) isDrainedOrFull() bool { return n.leadershipBlocks.Load() > 0 || n.DiskLow() }

// yieldToFitter transfers leadership of the groups that other nodes can lead better.
func (n *Node) yieldToFitter(ctx context.Context) {
	if n.groups.YieldToFitter(ctx) {
		n.awaitNewLeaders(ctx)
	}
}

// awaitNewLeaders asks the others until this node knows who leads its groups. They can't tell it if its port is unreachable.
func (n *Node) awaitNewLeaders(ctx context.Context) {
	poll.Within(ctx, time.Second, 20*time.Millisecond, func() bool {
		isLeaderless := func(g *group.Group) bool { return g.Replica.IsMember(n.self.ID) && n.groups.FindLeader(g.ID) == "" }
		if !slices.ContainsFunc(n.groups.All(), isLeaderless) {
			return true
		}
		for _, m := range n.peers.Others() {
			if n.peers.CanCall(m.ID) {
				_, _ = n.peers.Ask(ctx, m)
			}
		}
		return false
	})
}
