package raftnode

import (
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/bootstrap"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// How a node joins a running cluster:
//
//  1. Every second, it asks all members to admit it.
//  2. With Config.AutoApprove, the catalog's leader adds it as a nonvoter. Otherwise, the node gets no
//     data until an operator approves it (approve.go).
//  3. Once it is in the catalog's group, the leaders of the shards add it as a nonvoter, too.
//  4. When it has caught up with all groups, each leader promotes it to a voter ([group.Groups.PromoteNonvoters]).
//
// With a replication factor, the placement takes the place of steps 3 and 4.

// handleClusterInfo describes the cluster to a node that wants to join it.
func (n *Node) handleClusterInfo(context.Context, member.Member) (any, error) {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return nil, api.NewProblem(api.NoLeader, "node %s is still starting", n.self.ID.NodeID())
	}
	members := catalog.Members()
	if len(members) == 0 {
		return nil, api.NewProblem(api.NoLeader,
			"node %s has just joined and does not know the members yet. %s",
			n.self.ID.NodeID(), health.AdviseOnLoss(n.anyDamagedFiles()))
	}
	state := n.nodeFile.Get()
	return bootstrap.ClusterInfo{
		ClusterID: state.ClusterID, Shards: state.Shards, Members: members, Placed: n.CatalogView().IsPlaced(),
	}, nil
}

// joinGroups asks the other members to add this node to their groups, unless it is in them or was removed.
func (n *Node) joinGroups(ctx context.Context) {
	isOutside := func(g *group.Group) bool {
		// If no leader talks to it, its own log may be wrong: the entry that added it was never committed, or the one
		// with which a move removed it has never arrived.
		view := n.CatalogView()
		return view.HasGrown() && g.Replica.Leader() == "" ||
			!g.Replica.IsVoter(n.self.ID) && !(view.IsPlaced() && g.Replica.IsMember(n.self.ID))
	}
	if n.Removed() || !slices.ContainsFunc(n.commonGroups(), isOutside) {
		return
	}
	for _, m := range n.peers.Others() {
		callCtx, cancel := context.WithTimeout(ctx, rpc.Timeout)
		var members []member.Member
		if err := rpc.Call(callCtx, n.port, m, rpc.MethodJoin, n.self, &members); err != nil {
			n.logger.Debug("could not send a join request", "peer", m.ID, "error", err)
		} else if n.raftMembers() == nil {
			n.askForMembers(callCtx, m)
		}
		cancel()
		n.peers.Track(members)
		if len(members) > 0 && !n.toldToAwaitApproval.Swap(true) {
			n.logger.Warn(n.approvalMessage())
		}
	}
}

// commonGroups returns the groups that every node is a member of.
func (n *Node) commonGroups() []*group.Group {
	all := n.groups.All()
	if n.CatalogView().IsPlaced() {
		return all[:min(1, len(all))]
	}
	return all
}

// askForMembers gets the member list from m. A node that is new or has lost its data can't read the list from its
// own log. Without the list, it may not know the leader that it has to ask.
func (n *Node) askForMembers(ctx context.Context, m member.Member) {
	var cluster bootstrap.ClusterInfo
	if rpc.Call(ctx, n.port, m, rpc.MethodClusterInfo, n.self, &cluster) == nil {
		n.peers.Track(cluster.Members)
	}
}

// handleJoin adds m as a nonvoter to the groups that this node leads. If m needs approval first, it returns the
// members instead, so that m can make itself known to all of them.
func (n *Node) handleJoin(ctx context.Context, m member.Member) (any, error) {
	catalog, err := n.groups.Catalog()
	switch {
	case err != nil:
		return nil, err
	case n.removalBegun(m.ID):
		return nil, group.RemovedProblem(m.ID)
	case n.needsApproval(catalog, m):
		return catalog.Members(), nil
	}
	for _, g := range n.commonGroups() {
		if !g.Serving() || g.Replica.IsMember(m.ID) || g.ID != group.CatalogID && !catalog.Replica.IsMember(m.ID) {
			continue
		}
		n.peers.Track([]member.Member{m})
		if err := g.AddMember(ctx, m); err != nil {
			return nil, err
		}
	}
	return []member.Member(nil), nil // the caller expects JSON
}

// raftMembers returns the members of the common groups, with the addresses at which they joined. It returns nil
// while the members of any group are unknown.
func (n *Node) raftMembers() (list []member.Member) {
	for _, g := range n.commonGroups() {
		servers := g.Replica.Servers()
		if len(servers) == 0 {
			return nil
		}
		for _, s := range servers {
			list = append(list, s.Member)
		}
	}
	return list
}
