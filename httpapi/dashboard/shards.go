package dashboard

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/observe/health"
)

// shardRow is a row of the cluster page's table of shards.
type shardRow struct {
	Name, Move string
	Slots      int
	Overloaded bool
	Leaderless bool
	Replicas   []replicaCell // one for each node
}

// replicaCell says what a node does for a shard. It is empty if the node lacks the shard.
type replicaCell struct{ Role, Tone string }

func shardRows(c *api.Cluster) (rows []shardRow) {
	for _, s := range c.Shards {
		row := shardRow{Name: describe.ShardID(s.ID), Move: health.Move(&s), Slots: health.SlotCount(c, s.ID)}
		row.Leaderless = health.Leader(c, &s) == ""
		for _, n := range c.Nodes {
			row.Replicas = append(row.Replicas, newReplicaCell(&s, &n))
			if slices.ContainsFunc(n.Overloads, func(o api.Overload) bool { return o.Shard == s.ID }) {
				row.Overloaded = true
			}
		}
		rows = append(rows, row)
	}
	return rows
}

func newReplicaCell(s *api.ShardStatus, n *api.ClusterNode) replicaCell {
	switch i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == n.ID }); {
	case i >= 0 && !n.Reachable:
		return replicaCell{"down", "bad"}
	case slices.Contains(s.MovingTo, n.ID):
		return replicaCell{"arriving", "warn"}
	case i < 0:
		return replicaCell{}
	case slices.Contains(s.MovingFrom, n.ID):
		return replicaCell{"leaving", "warn"}
	case s.Leader != nil && *s.Leader == n.ID:
		return replicaCell{"leader", "good"}
	case !s.Members[i].Voter:
		return replicaCell{Role: "no vote"}
	}
	return replicaCell{Role: "follower"}
}
