package group

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// ReplicaStatus returns the state of this node's replica.
func (g *Group) ReplicaStatus() peers.ReplicaStatus {
	serving := g.Serving() // read this first, so that command includes the entries of earlier leaders
	stamp, command := g.Replica.LastCommand()
	commit := g.Replica.Committed()
	r := peers.ReplicaStatus{
		Group: g.ID, Term: g.Replica.Term(), Leader: g.Replica.Leader(),
		Commit: commit, Dispatched: min(g.Replica.Dispatched(), commit),
		LastCommand: command, Serving: serving,
		AwaitsDemotion: g.repairState().AwaitsDemotion(), Repairing: g.repairing.Load(),
		Unsure: g.Replica.Unsure(),
	}
	if serving && g.ID == CatalogID { // a shard gets a new stamp every few seconds
		r.Stamp, r.StampAge = stamp, max(stamp, g.clusterTime.Now())-stamp
	}
	return r
}

// ShardStatus returns the last known state of the group and of all its replicas.
func (g *Group) ShardStatus() api.ShardStatus {
	s := api.ShardStatus{ID: g.ID, Term: g.Replica.Term(), Members: []api.MemberStatus{}}
	if leader := g.findLeader(); leader != "" {
		s.Leader = new(leader.Name())
	}
	own := g.ReplicaStatus()
	var commit uint64
	for _, server := range g.Replica.Servers() {
		reported, ok := own, true
		if server.ID != g.self {
			peer, _ := g.peers.Status(server.ID)
			reported, ok = peer.Replica(g.ID)
		}
		m := api.MemberStatus{ID: server.ID.Name(), Voter: server.Voter}
		if ok {
			m.CommitIndex, m.AppliedIndex, m.Repairing = reported.Commit, reported.Dispatched, reported.Repairing
			m.MayHaveLostEntries = reported.Unsure
			commit = max(commit, reported.Commit)
		}
		s.Members = append(s.Members, m)
	}
	for i := range s.Members {
		s.Members[i].Lag = commit - min(commit, s.Members[i].AppliedIndex)
	}
	return s
}

// WhyNotReady returns why this node can't serve the group, or "" if it can.
func (g *Group) WhyNotReady() string {
	if detail := g.repairProgress(); detail != "" {
		return detail
	}
	dispatched, committed := g.Replica.Dispatched(), g.Replica.Committed()
	switch leader := g.Replica.Leader(); {
	case g.Replica.Unsure():
		return unsureDetail
	case leader == "":
		return "no leader is known"
	case leader == g.self && !g.Serving():
		return "this node is the new leader and is not serving yet"
	case dispatched+peers.MaxLag < committed:
		return fmt.Sprintf("this node is %d entries behind", committed-dispatched)
	case !g.Replica.IsVoter(g.self): // a rolling restart must wait for the vote
		return "this node has no vote"
	}
	return ""
}

// Warnings describes the memory limits that shards led by this node have reached.
func (gs *Groups) Warnings() (list []string) {
	const largeAnswer = 1 << 10 // in bytes; a caller is refused if its next saved answer would exceed its quota
	for _, shard := range gs.Shards() {
		if !shard.Serving() {
			continue
		}
		stats := shard.Machine.Stats()
		// A caller reaches its quota when it uses as much memory as remains free, so at least half is in use by then.
		if stats.CallerMemory > stats.MaxCallerMemory/2-largeAnswer {
			list = append(list, fmt.Sprintf("shard %d has used half of its memory for sessions, "+
				"reservations and request ids, and rejects new ones from any caller that has too many; "+
				"see \"Greedy callers\" in docs/production.md", shard.ID))
		}
		if stats.OverflowBuckets > 0 {
			list = append(list, fmt.Sprintf("%s has reached its max_keys or its share of bucket-memory, "+
				"so new keys share overflow buckets; see \"Memory\" in docs/production.md",
				cmp.Or(stats.OverflowPolicy, "a policy")))
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}
