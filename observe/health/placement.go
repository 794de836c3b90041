package health

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// HasZones reports whether any node has a zone.
func HasZones(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.Zone != "" })
}

// Leaving reports whether the cluster is removing a node, or is moving its shards away for that.
func Leaving(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == id && n.Leaving })
}

// ShardsHeldBy returns the ids of the shards in which a node has a vote.
func ShardsHeldBy(c *api.Cluster, id string) (shards []uint32) {
	for _, s := range c.Shards {
		if isVoter(&s, id) {
			shards = append(shards, s.ID)
		}
	}
	return shards
}

func isVoter(s *api.ShardStatus, id string) bool {
	return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == id && m.Voter })
}

// awaitsReplicas reports whether a shard can't lose a node until it gets a voter that it lacks. After a replacement,
// it takes seconds until the placement names that voter.
func awaitsReplicas(c *api.Cluster) bool {
	factor, err := strconv.Atoi(c.ReplicationFactor)
	if err != nil || !c.Moving {
		return false
	}
	staying := slices.DeleteFunc(slices.Clone(c.Nodes), func(n api.ClusterNode) bool { return n.Leaving })
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		voters := votersOf(&s)
		return len(voters) < min(factor, len(staying)) && spareVoters(c, voters) <= 0
	})
}

// SlotCount returns how many slots a shard has.
func SlotCount(c *api.Cluster, shard uint32) (n int) {
	for _, r := range c.SlotMap.Ranges {
		if r.Shard == shard {
			n += int(r.To-r.From) + 1
		}
	}
	return n
}

// Move describes where a shard is moving, or returns "".
func Move(s *api.ShardStatus) string {
	switch {
	case len(s.MovingFrom) > 0 && len(s.MovingTo) > 0:
		return "moving from " + describe.And(s.MovingFrom) + " to " + describe.And(s.MovingTo)
	case len(s.MovingFrom) > 0:
		return "leaving " + describe.And(s.MovingFrom)
	case len(s.MovingTo) > 0:
		return "being added to " + describe.And(s.MovingTo)
	}
	return ""
}

// Moves describes the restores, splits, removals and moves in progress.
func (r *Report) Moves() (list []string) {
	list = pendingWork(&r.Cluster)
	for _, s := range r.Shards {
		if move := Move(&s); move != "" {
			list = append(list, describe.ShardName(s.ID)+" is "+move)
		}
	}
	if list == nil && r.Moving && r.ReplicationFactor != "" {
		list = []string{"the cluster is working out where replicas belong"}
	}
	return list
}

// Tolerance says what else a cluster can lose that already has a problem. It is "" if Problems or Summary says so.
func (r *Report) Tolerance() string {
	if r.Status != "degraded" || r.SpareNodes == 0 || r.ReplicationFactor == "" && !HasZones(&r.Cluster) {
		return ""
	}
	text := "The cluster can still lose any " + describe.Plural(r.SpareNodes, "one node", fmt.Sprint(r.SpareNodes, " nodes"))
	if zones := r.zoneTolerance(); zones != "" {
		text += ", " + zones
	}
	return text + "."
}

func (r *Report) zoneTolerance() string {
	switch {
	case !HasZones(&r.Cluster):
		return ""
	case r.SpareZones == 0 && slices.ContainsFunc(r.Nodes, func(n api.ClusterNode) bool { return n.Zone == "" }):
		return "but losing a zone can stop it; restart the nodes that lack a zone with --zone"
	case r.SpareZones == 0 && slices.ContainsFunc(r.Shards, func(s api.ShardStatus) bool { return s.MovingTo != nil }):
		return "but losing a zone can stop it while replicas are moving"
	case r.SpareZones == 0:
		return "but losing a zone can stop it"
	}
	return "or any " + describe.Plural(r.SpareZones, "one zone", fmt.Sprint(r.SpareZones, " zones"))
}

// zoneProblems names the zones with several nodes of which none responds.
func zoneProblems(c *api.Cluster) (list []string) {
	down := map[string]int{}
	for _, n := range c.Nodes {
		isUpThere := func(o api.ClusterNode) bool { return o.Zone == n.Zone && o.Reachable }
		if n.Zone != "" && !slices.ContainsFunc(c.Nodes, isUpThere) {
			if down[n.Zone]++; down[n.Zone] == 2 {
				list = append(list, fmt.Sprintf("No node in zone %s is responding.", n.Zone))
			}
		}
	}
	return list
}
