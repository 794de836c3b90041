package health

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/internal/policy/describe"
)

// Reachable reports whether a node responds.
func Reachable(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool { return n.ID == id && n.Reachable })
}

// Leader returns a shard's leader, or "" if it has none that responds. After a leader has stopped, its followers still
// name it until they start an election.
func Leader(c *api.Cluster, s *api.ShardStatus) string {
	if s.Leader == nil || !Reachable(c, *s.Leader) {
		return ""
	}
	return *s.Leader
}

// ShardsLedBy returns the ids of the shards whose [Leader] is this node.
func ShardsLedBy(c *api.Cluster, id string) (shards []uint32) {
	for _, s := range c.Shards {
		if Leader(c, &s) == id {
			shards = append(shards, s.ID)
		}
	}
	return shards
}

// AwaitsApproval reports whether a node with this id is waiting for approval.
func AwaitsApproval(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Waiting, func(m api.MemberRequest) bool { return m.ID == id })
}

// AwaitsVote reports whether a node has joined a shard, but can't vote there yet. With a replication factor, it only
// counts if the shard is short of voters: a move keeps the old voter, and most nodes never vote on the catalog.
func AwaitsVote(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		needed := c.ReplicationFactor == "" || slices.Contains(s.MovingTo, id) && len(s.MovingTo) > len(s.MovingFrom)
		return needed && slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.ID == id && !m.Voter && !m.Repairing
		})
	})
}

// Stable reports whether a status is steady enough to judge. It is briefly unstable while a shard changes leaders, and
// after a node has joined or restarted.
func Stable(c *api.Cluster) bool {
	for _, s := range c.Shards {
		for _, m := range s.Members {
			if c.ReplicationFactor != "" && s.ID != 0 && !m.Voter { // it is moving, which can take minutes
				continue
			}
			justJoined := !Reachable(c, m.ID) && (AwaitsVote(c, m.ID) || c.Moving && !m.Voter)
			justStarted := Reachable(c, m.ID) && m.CommitIndex == 0 && m.Lag > 0 // no leader has reached it yet
			catchingUp := m.MayHaveLostEntries && len(awaitedNodes(c)) == 0
			if justJoined || justStarted || catchingUp {
				return false
			}
		}
	}
	return len(LeaderlessShards(c)) == 0
}

// Repairing reports whether a node is replacing damaged files with copies from the others.
func Repairing(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == id && m.Repairing })
	})
}

// isMostlyDamaged reports whether a shard's intact voters are no majority.
func isMostlyDamaged(s api.ShardStatus) bool {
	voters := votersOf(&s)
	intact := slices.DeleteFunc(slices.Clone(s.Members), func(m api.MemberStatus) bool { return !m.Voter || m.Repairing })
	return len(intact) <= len(voters)/2
}

// MayHaveLostEntries reports whether a node has yet to catch up after its machine stopped with an unsynced log.
func MayHaveLostEntries(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.ID == id && m.MayHaveLostEntries
		})
	})
}

// Behind reports whether a node lags so far in a shard where it votes that takes would stall if they needed it.
func Behind(c *api.Cluster, id string) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.ID == id && m.Voter && m.Behind })
	})
}

// awaitedNodes lists the voters without which a shard can't elect a leader, because too many of the others may have
// lost entries.
func awaitedNodes(c *api.Cluster) (ids []string) {
	for _, s := range c.Shards {
		voters, sure := countVoters(c, &s)
		unsure := func(m api.MemberStatus) bool { return m.Voter && m.MayHaveLostEntries }
		if Leader(c, &s) != "" || sure > voters/2 || !slices.ContainsFunc(s.Members, unsure) {
			continue
		}
		for _, m := range s.Members {
			if m.Voter && !Reachable(c, m.ID) {
				ids = append(ids, m.ID)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// servesTakes reports whether all shards can decide takes.
func servesTakes(c *api.Cluster) bool {
	return len(c.Shards) > 0 && !LostMajority(c) && len(LeaderlessShards(c)) == 0 &&
		!leaderDiskFull(c) && !followerDisksFull(c)
}

// StoppedShards returns the ids of the shards whose takes are left to on_unavailable. That excludes the catalog and a
// shard that a split has yet to fill, because they have no keys. It also works with a redacted status.
func StoppedShards(c *api.Cluster) (ids []uint32) {
	alone := *c
	for _, s := range c.Shards {
		alone.Shards = []api.ShardStatus{s}
		hasStopped := Leader(c, &s) == "" || leaderDiskFull(&alone) || followerDisksFull(&alone)
		if hasStopped && SlotCount(c, s.ID) > 0 {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// followerDisksFull reports whether some shard rejects takes because too few of its voters can store them.
func followerDisksFull(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		var up []api.Host
		for _, n := range c.Nodes {
			isVoter := func(m api.MemberStatus) bool { return m.ID == n.ID && m.Voter }
			if n.Reachable && slices.ContainsFunc(s.Members, isVoter) {
				up = append(up, n.Host)
			}
		}
		voters, _ := countVoters(c, &s)
		return diskspace.TooManyFull(voters, up)
	})
}

// leaderDiskFull reports whether a node rejects takes because its disk is full and no other node can take over.
func leaderDiskFull(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Nodes, func(n api.ClusterNode) bool {
		leads := func(s api.ShardStatus) bool { return s.ID != 0 && Leader(c, &s) == n.ID }
		return !diskspace.CanStore(n.Host) && slices.ContainsFunc(c.Shards, leads)
	})
}

// LostMajority reports whether some shard can't elect a leader.
func LostMajority(c *api.Cluster) bool { return len(shardsWithoutMajority(c)) > 0 }

func shardsWithoutMajority(c *api.Cluster) (names []string) {
	for _, s := range c.Shards {
		if voters, up := countVoters(c, &s); up <= voters/2 {
			names = append(names, describe.ShardName(s.ID))
		}
	}
	return names
}

// LeaderlessShards lists the shards that have no leader, though they have a majority.
func LeaderlessShards(c *api.Cluster) (shards []string) {
	for _, s := range c.Shards {
		if voters, up := countVoters(c, &s); Leader(c, &s) == "" && up > voters/2 {
			shards = append(shards, describe.ShardName(s.ID))
		}
	}
	return shards
}

// countVoters counts a shard's voters, and how many of them respond and can vote.
func countVoters(c *api.Cluster, s *api.ShardStatus) (voters, up int) {
	for _, m := range s.Members {
		if !m.Voter {
			continue
		}
		voters++
		if Reachable(c, m.ID) && !m.MayHaveLostEntries {
			up++
		}
	}
	return voters, up
}

// MayBeOrphaned reports whether the responding node has joined a cluster of which it finds no leader and no voter.
// See [AdviseOnLoss].
func MayBeOrphaned(c *api.Cluster) bool {
	return !slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool {
		_, up := countVoters(c, &s)
		return up > 0 || Leader(c, &s) != ""
	})
}
