package group

import (
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// ReplicaStatus returns the state of this node's replica.
func (g *Group) ReplicaStatus() peers.ReplicaStatus {
	serving := g.Serving() // read this first, so that command includes the entries of earlier leaders
	timestamp, command := g.Replica.LastCommand()
	commit := g.Replica.Committed()
	r := peers.ReplicaStatus{
		Group: g.ID, Term: g.Replica.Term(), Leader: g.Replica.Leader(),
		Commit: commit, Applied: min(g.Replica.Applied(), commit), Replaying: g.Replica.Replaying(),
		LastCommand: command, Serving: serving,
		AwaitsDemotion: g.repairState().AwaitsDemotion(), Repairing: g.repairing.Load(),
		MayHaveLostLog: g.Replica.MayHaveLostLog(), Incomplete: g.repairState() != nil,
		SlowDisk: g.Replica.DiskStuck() || g.groups.hasSlowDisk(), PreparesFork: g.preparesFork.Load(),
	}
	if g.catalogView().HasGrown() {
		r.Voters, r.Nonvoters = g.Replica.Membership()
	}
	if g.ID == CatalogID { // a shard gets a new timestamp every few seconds
		now := g.clusterTime.Estimate(timestamp)
		if serving {
			now = max(timestamp, g.clusterTime.Now())
			r.Unconfirmed = min(time.Since(g.Replica.ConfirmedAt()), peerApplyTimeout)
		}
		r.Timestamp, r.TimestampAge = timestamp, now-timestamp
	}
	return r
}

// membership returns the Term, Voters and Nonvoters of a group, from this node's replica or else from the others.
// There are no voters if it is unknown.
func (gs *Groups) membership(id uint32) peers.ReplicaStatus {
	var own peers.ReplicaStatus
	if g, err := gs.Group(id); err == nil {
		own.Term, own.Commit = g.Replica.Term(), g.Replica.Committed()
		own.Voters, own.Nonvoters = g.Replica.Membership()
		if g.Serving() || id == CatalogID && !gs.cfg.DiskFull() { // a full disk takes no changes of members
			return own
		}
	}
	if theirs, ok := gs.cfg.Peers.NewestReplica(id); ok && (theirs.Commit > own.Commit || own.Voters == nil) {
		return theirs
	}
	return own
}

// ShardStatuses returns the last known state of all groups. Unless moving is true, the members in it are final.
func (c *Catalog) ShardStatuses(view *catalogfsm.View) (shards []api.ShardStatus, moving bool) {
	for id := range c.groups.countIn(view) { // a newer view may have a shard that this one can't describe
		known := c.groups.membership(id) // only once, as it can change at any time
		shards = append(shards, c.groups.shardStatus(id, known, assignedNodes(view, id)))
		moving = moving || !c.isInPlace(view, id, known)
	}
	return shards, moving || !c.isPlanFinal(view)
}

func (gs *Groups) shardStatus(id uint32, known peers.ReplicaStatus, goal []member.ID) api.ShardStatus {
	if known.Voters == nil {
		known.Voters = slices.Sorted(slices.Values(goal))
	}
	s := api.ShardStatus{ID: id, Term: known.Term, Members: []api.MemberStatus{}}
	if leader := gs.FindLeader(id); leader != "" {
		s.Leader = new(leader.NodeID())
		if serving, _ := gs.cfg.Peers.ServingLeader(id); serving == leader { // that news comes before its membership
			s.Term = max(s.Term, gs.cfg.Peers.ServingTerm(id))
		}
	}
	if goal != nil {
		s.MovingTo, s.MovingFrom = namesNotIn(goal, known.Voters), namesNotIn(known.Voters, goal)
	}
	var commit uint64
	for _, node := range slices.Sorted(slices.Values(slices.Concat(known.Voters, known.Nonvoters))) {
		peer, _ := gs.cfg.Peers.Status(node)
		reported, ok := peer.Replica(id)
		isBehind := peer.IsBehind(id)
		if node == gs.cfg.Self.ID {
			if g, err := gs.Group(id); err == nil {
				reported, ok, isBehind = g.ReplicaStatus(), true, g.isBehind()
			}
		}
		m := api.MemberStatus{ID: node.NodeID(), Voter: slices.Contains(known.Voters, node)}
		if ok {
			m.CommitIndex, m.AppliedIndex, m.Repairing = reported.Commit, reported.Applied, reported.Repairing
			m.MayHaveLostEntries, m.Behind = reported.MayHaveLostLog, isBehind
			commit = max(commit, reported.Commit)
		}
		s.Members = append(s.Members, m)
	}
	for i := range s.Members {
		s.Members[i].Lag = commit - min(commit, s.Members[i].AppliedIndex)
	}
	return s
}

func namesNotIn(ids, others []member.ID) (names []string) {
	for _, id := range ids {
		if !slices.Contains(others, id) {
			names = append(names, id.NodeID())
		}
	}
	slices.Sort(names)
	return names
}

// WhyNotReady returns why this node can't do its part in a group, or "" if it can. It has none in a shard that it lacks,
// or that is coming or going.
//
// With a placement, one shard can be down while the others serve. If that made nodes unready, a load balancer would drop
// them all. So a missing leader then only counts for the first seconds after a start.
func (gs *Groups) WhyNotReady(id uint32) string {
	g, err := gs.Group(id)
	if err != nil {
		return ""
	}
	detail := g.whyNotReady()
	if detail == "" {
		g.wasReady.Store(true)
	}
	inTransit := !g.isWanted() || g.added && !g.wasReady.Load()
	wentDown := g.catalogView().IsPlaced() && (g.wasReady.Load() && g.Replica.Leader() == "" || g.isDown())
	if id != CatalogID && (inTransit || wentDown) {
		return ""
	}
	return detail
}

func (g *Group) whyNotReady() string {
	if detail := g.repairProgress(); detail != "" {
		return detail
	}
	_, knowsCommit := g.peers.LeaderCommit(g.ID)
	switch leader := g.Replica.Leader(); {
	case g.Replica.MayHaveLostLog():
		return logLossDetail
	case leader == "":
		return "no leader is known"
	case leader == g.self && !g.Serving():
		return "this node is the new leader and is not serving yet"
	case leader != g.self && !knowsCommit:
		return "this node does not know yet how far it is behind the leader"
	case g.isBehind():
		return fmt.Sprintf("this node is %d entries behind", g.lag())
	case g.ID == CatalogID && g.catalogView().IsPlaced() && !g.repairing.Load(): // most nodes have no vote there
	case !g.Replica.IsVoter(g.self): // a rolling restart must wait for the vote
		return "this node has no vote"
	}
	return ""
}

// isBehind is [peers.Observation.IsBehind] for this node's replica.
func (g *Group) isBehind() bool {
	return g.peers.IsSelfBehind(g.ID, g.Replica.Applied()) || g.Replica.Replaying()
}

// lag returns how many committed entries this replica has yet to apply, as of the leader's last status.
func (g *Group) lag() uint64 {
	commit, _ := g.peers.LeaderCommit(g.ID)
	commit = max(commit, g.Replica.Committed())
	return commit - min(commit, g.Replica.Applied())
}
