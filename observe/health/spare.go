package health

import (
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// This file says what a cluster can lose. A shard needs a majority that can store entries, and not only vote.

// canStore reports whether a shard can count on a replica.
func canStore(c *api.Cluster, m api.MemberStatus) bool {
	hasRoom := func(n api.ClusterNode) bool { return n.ID == m.ID && n.Reachable && diskspace.CanStore(n.Host) }
	return !m.MayHaveLostEntries && !m.Repairing && !m.Behind && slices.ContainsFunc(c.Nodes, hasRoom)
}

// votersOf returns a shard's voters, apart from the named nodes.
func votersOf(s *api.ShardStatus, without ...string) []api.MemberStatus {
	return slices.DeleteFunc(slices.Clone(s.Members), func(m api.MemberStatus) bool {
		return !m.Voter || slices.Contains(without, m.ID)
	})
}

// spareVoters returns how many of these voters can fail. It is negative if too many have.
func spareVoters(c *api.Cluster, voters []api.MemberStatus) int {
	spare, brokenEnds := -(len(voters)/2 + 1), 0
	for _, m := range voters {
		if canStore(c, m) {
			spare++
			brokenEnds += c.Nodes[slices.IndexFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == m.ID })].BrokenLinks
		}
	}
	// Of two nodes that can't talk, only one may be of use after the next failure.
	return max(min(spare, 0), spare-brokenEnds/2)
}

// stages returns the voters that a shard has now, and those that it may have at any moment because it is moving: a new
// voter comes before the old one goes.
func stages(c *api.Cluster, s *api.ShardStatus) [][]api.MemberStatus {
	now, last := votersOf(s), votersOf(s, s.MovingFrom...)
	list := [][]api.MemberStatus{now}
	for _, id := range s.MovingTo {
		arriving := api.MemberStatus{ID: id, Voter: true}
		if !canStore(c, arriving) { // the cluster gives up this move
			return list
		}
		list, last = append(list, append(slices.Clip(now), arriving)), append(last, arriving)
	}
	return append(list, last)
}

// leastSpare returns the lowest result of spare for any stage of any shard.
func leastSpare(c *api.Cluster, spare func(*api.Cluster, []api.MemberStatus) int) int {
	least := len(c.Nodes)
	for _, s := range c.Shards {
		for _, voters := range stages(c, &s) {
			least = min(least, spare(c, voters))
		}
	}
	return max(0, least)
}

// spareZones returns how many zones can fail before a shard loses its majority.
func spareZones(c *api.Cluster) int { return leastSpare(c, spareZonesOf) }

// spareZonesOf is spareZones for one set of voters. A node without a zone may be in any.
func spareZonesOf(c *api.Cluster, voters []api.MemberStatus) (survived int) {
	votes := map[string]int{}
	for _, n := range c.Nodes {
		if slices.ContainsFunc(voters, func(m api.MemberStatus) bool { return m.ID == n.ID && canStore(c, m) }) {
			votes[n.Zone]++
		}
	}
	spare := spareVoters(c, voters) - votes[""]
	delete(votes, "")
	for _, lost := range slices.Backward(slices.Sorted(maps.Values(votes))) {
		if spare -= lost; spare >= 0 {
			survived++
		}
	}
	return survived
}

// shardsWithoutSpare names the shards that can't lose a node, after the named ones have been removed.
func shardsWithoutSpare(c *api.Cluster, removed ...string) (names []string) {
	for _, s := range c.Shards {
		if spareVoters(c, votersOf(&s, removed...)) <= 0 {
			names = append(names, describe.ShardName(s.ID))
		}
	}
	return names
}

// HasSpareNode reports whether every shard keeps serving if any one node fails.
func HasSpareNode(c *api.Cluster) bool { return shardsWithoutSpare(c) == nil }

// HasSpareNodeWithout reports whether [HasSpareNode] would be true after removing a node.
func HasSpareNodeWithout(c *api.Cluster, id string) bool {
	if c.ReplicationFactor != "" {
		return HasSpareNode(afterMoves(c, id))
	}
	return shardsWithoutSpare(c, id) == nil
}

// CanStop reports whether every shard keeps its majority while this node is stopped.
func CanStop(c *api.Cluster, id string) bool {
	stopped := api.Cluster{Nodes: slices.DeleteFunc(slices.Clone(c.Nodes), func(n api.ClusterNode) bool { return n.ID == id })}
	return !slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool { return spareVoters(&stopped, votersOf(&s)) < 0 })
}
