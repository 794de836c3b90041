package health

import (
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// This file says how far the responding node can be believed. 'rlstore recover' can lose data, so only a node that knows
// the voters may recommend it.

// outsiderProblems says why the responding node can't judge the cluster at all, or returns nil if it can.
func outsiderProblems(c *api.Cluster) []string {
	hasName := func(n api.ClusterNode) bool { return n.ID == c.NodeID }
	isWaiting := AwaitsApproval(c, c.NodeID) && !Reachable(c, c.NodeID) // or else another node with its node ID is
	unknown := slices.IndexFunc(c.Shards, func(s api.ShardStatus) bool { return len(votersOf(&s)) == 0 })
	var why string
	switch {
	case c.Removed:
		why = c.NodeID + " was removed from the cluster."
	case isWaiting && slices.ContainsFunc(c.Nodes, hasName):
		why = askToReplace(c.NodeID)
	case isWaiting:
		why = c.NodeID + " is waiting for approval."
	case unknown >= 0:
		why = fmt.Sprintf("%s doesn't know the members of %s yet. %s.",
			c.NodeID, describe.ShardName(c.Shards[unknown].ID), AdviseOnLoss(c.DamagedFiles))
	default:
		return nil
	}
	return []string{why, c.NodeID + " can't tell whether the cluster works. Use another node, with --endpoints."}
}

// mayBeOutdated reports whether the shards that seem to lack a majority may have one. The responding node may have missed
// changes of their members if its disk is full, and it may just be partitioned if they all have a leader.
func mayBeOutdated(c *api.Cluster) bool {
	isFullSelf := func(n api.ClusterNode) bool { return n.ID == c.NodeID && diskspace.Full(n.DiskFree, n.DiskSize) }
	hasStopped := func(s api.ShardStatus) bool {
		voters, up := countVoters(c, &s)
		return up <= voters/2 && Leader(c, &s) == ""
	}
	return slices.ContainsFunc(c.Nodes, isFullSelf) || !slices.ContainsFunc(c.Shards, hasStopped)
}
