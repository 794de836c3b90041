package health

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/raftnode/placement"
)

// RemovalWarnings says how the removal of a node lowers what the cluster can lose. If the node is down, it compares
// with the cluster that a restart or a replacement would give.
func RemovalWarnings(c *api.Cluster, id string) (list []string) {
	repaired := *c
	repaired.Nodes = slices.Clone(c.Nodes)
	for i, n := range c.Nodes {
		if n.ID == id {
			repaired.Nodes[i] = api.ClusterNode{ID: id, Zone: n.Zone, Reachable: true}
		}
	}
	with, without := Assess(afterMoves(&repaired, "")), Assess(afterMoves(c, id))
	warn := func(before, after int, one, many string) {
		switch {
		case after >= before:
		case after == 0:
			list = append(list, fmt.Sprintf("without %s, the cluster can no longer lose a %s", id, one))
		default:
			list = append(list, fmt.Sprintf("without %s, the cluster can lose only %s instead of %d",
				id, describe.Count(after, one, many), before))
		}
	}
	warn(with.SpareNodes, without.SpareNodes, "node", "nodes")
	warn(with.SpareZones, without.SpareZones, "zone", "zones")
	return list
}

// afterMoves returns the cluster once the leaving nodes and the one named by removed are gone, and all replicas are where
// the placement would put them.
func afterMoves(c *api.Cluster, removed string) *api.Cluster {
	after := &api.Cluster{ReplicationFactor: c.ReplicationFactor}
	var plan placement.Cluster
	var everyone []string
	for _, n := range c.Nodes {
		if n.ID != removed && !n.Leaving {
			up := n.Reachable && diskspace.CanStore(n.Host)
			plan.Nodes = append(plan.Nodes, placement.Node{ID: n.ID, Zone: n.Zone, Up: up, Full: n.Reachable && !up})
			after.Nodes, everyone = append(after.Nodes, n), append(everyone, n.ID)
		}
	}
	var assignedNodes [][]string
	for _, s := range c.Shards {
		holdsNothing := func(id string) bool { return c.ReplicationFactor != "" && !isVoter(&s, id) }
		assignedNodes = append(assignedNodes, slices.DeleteFunc(slices.Clone(everyone), holdsNothing))
		plan.Slots = append(plan.Slots, SlotCount(c, s.ID))
	}
	if plan.Factor, _ = strconv.Atoi(c.ReplicationFactor); plan.Factor > 0 && everyone != nil {
		assignedNodes = plan.Balance(assignedNodes)
	}
	for i, s := range c.Shards {
		shard := api.ShardStatus{ID: s.ID}
		for _, id := range assignedNodes[i] {
			m := api.MemberStatus{ID: id}
			if j := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == id }); j >= 0 {
				m = s.Members[j] // it may be repairing or catching up
			}
			m.Voter = true
			shard.Members = append(shard.Members, m)
		}
		after.Shards = append(after.Shards, shard)
	}
	return after
}
