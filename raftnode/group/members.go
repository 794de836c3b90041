package group

import (
	"cmp"
	"context"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Members returns the group's members with their current addresses, sorted by id. If those are unknown, it
// falls back to the address at which the member joined.
func (g *Group) Members() []member.Member {
	var list []member.Member
	for _, s := range g.Replica.Servers() {
		m, ok := g.peers.Member(s.ID)
		if !ok {
			m = s.Member
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// MemberNamed returns the member with this name.
func (g *Group) MemberNamed(name string) (m member.Member, ok bool) {
	for _, m := range g.Members() {
		if m.ID.NodeID() == name {
			return m, true
		}
	}
	return m, false
}

// lockMembers lets the leader of g change its members, one change at a time.
func (g *Group) lockMembers(ctx context.Context) (unlock func(), err error) {
	if err := g.membersLock.Acquire(ctx, 1); err != nil {
		return nil, api.NewProblem(api.Overloaded, "the members of %s are already being changed; try again", g)
	}
	if !g.Serving() {
		g.membersLock.Release(1)
		return nil, replica.NotLeader(g.ID)
	}
	return func() { g.membersLock.Release(1) }, nil
}

// AddMember adds a node as a nonvoter, unless it is a member already.
func (g *Group) AddMember(ctx context.Context, m member.Member) error {
	_, err := onLeader(ctx, g, rpc.MethodAddMember, m, g.addMemberAsLeader)
	return err
}

func (g *Group) addMemberAsLeader(ctx context.Context, m member.Member) (none struct{}, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return none, err
	}
	defer unlock()
	if g.Replica.IsMember(m.ID) {
		return none, nil
	}
	if g.cfg.RemovalBegun(m.ID) {
		return none, RemovedProblem(m.ID)
	}
	if _, ok := g.MemberNamed(m.ID.NodeID()); ok {
		return none, api.NewProblem(api.Conflict,
			"there is already a node %s in this cluster; if it has lost its disk, run 'rlstore cluster replace %[1]s'",
			m.ID.NodeID())
	}
	g.logger.Info("a new node is joining", "peer", m.ID, "raft", m.Raft)
	return none, g.Replica.AddNonvoter(ctx, m)
}

// PromoteNonvoters gives a vote to the nodes that have caught up with every group, in the groups that this
// node leads. With a placement, [Group.followPlacement] does that instead.
func (gs *Groups) PromoteNonvoters(ctx context.Context) {
	for _, g := range gs.All() {
		if g.catalogView().IsPlaced() || !g.Serving() || !g.membersLock.TryAcquire(1) {
			continue
		}
		for _, server := range g.Replica.Servers() {
			id := server.ID
			if server.Voter || !gs.isCaughtUp(id) || g.cfg.RemovalBegun(id) {
				continue
			}
			m, ok := g.peers.Member(id)
			if !ok {
				continue
			}
			// Its status may be 3 s old, and a voter that is down makes every majority harder to reach.
			if _, err := g.peers.Ask(ctx, m); err != nil || !gs.isCaughtUp(id) {
				continue
			}
			g.logger.Info("a new node has caught up and is becoming a voter", "peer", id)
			if err := g.Replica.Promote(ctx, server.Member); err != nil {
				g.logger.Warn("could not make a node a voter; trying again", "peer", id, "error", err)
			}
		}
		g.membersLock.Release(1)
	}
}

// isCaughtUp reports whether a peer is close behind this node in every group.
func (gs *Groups) isCaughtUp(id member.ID) bool {
	return !slices.ContainsFunc(gs.All(), func(g *Group) bool { return !g.peers.IsCaughtUp(id, g.ID) })
}

// CheckRemoval fails unless a majority of the voters would respond without the named node. It returns the
// node's member id, or "" if the node is not a member.
func (gs *Groups) CheckRemoval(ctx context.Context, group uint32, name string) (member.ID, error) {
	return onLeaderOf(ctx, gs, group, rpc.MethodCheckRemoval, name, gs.Group, (*Group).checkRemovalAsLeader)
}

func (g *Group) checkRemovalAsLeader(ctx context.Context, name string) (id member.ID, err error) {
	if !g.Serving() {
		return "", replica.NotLeader(g.ID)
	}
	m, _ := g.MemberNamed(name)
	id = m.ID
	voters := g.Replica.Voters()
	if !slices.Contains(voters, id) {
		return id, nil
	}
	if g.isForking() { // the child has the same voters, and nobody can speak for it yet
		return id, ErrSplitting
	}
	remaining := slices.DeleteFunc(voters, func(v member.ID) bool { return v == id })
	var full []member.ID // a disk that is only low still accepts the removal, which may be part of a repair
	var behind []member.ID
	responds := func(voter member.ID) bool {
		if voter == g.self {
			return true
		}
		m, known := g.peers.Member(voter)
		if !known || g.peers.IsSilent(voter) {
			return false
		}
		s, err := g.peers.Ask(ctx, m) // its last status may be 3 s old
		r, ok := s.Replica(g.ID)
		if err != nil || !ok || !r.CanVote() {
			return false
		}
		if diskspace.Full(s.DiskFree, s.DiskSize) {
			full = append(full, voter)
		} else if s.IsBehind(g.ID) {
			behind = append(behind, voter)
		}
		return true
	}
	down := slices.DeleteFunc(slices.Clone(remaining), responds)
	switch {
	case len(remaining) == 0:
		return id, api.NewProblem(api.Conflict, "node %s is the only voter in %s", id.NodeID(), g)
	case len(remaining)-len(down) <= len(remaining)/2:
		return id, api.NewProblem(api.Conflict, "without node %s, %s would lose its majority: "+
			"of the other %d voters, these are not responding: %s; start or remove them first",
			id.NodeID(), g, len(remaining), member.Names(down))
	case len(remaining)-len(down)-len(full) <= len(remaining)/2:
		return id, api.NewProblem(api.Conflict, "without node %s, too few nodes could store the entries of %s; "+
			"first free some disk space on %s", id.NodeID(), g, member.Names(full))
	case len(remaining)-len(down)-len(full)-len(behind) <= len(remaining)/2:
		return id, api.NewProblem(api.Conflict, "without node %s, %s would stall; first let %s catch up",
			id.NodeID(), g, member.Names(behind))
	}
	return id, nil
}

// RemoveMember removes a node from a group. If that node is the leader, it transfers leadership first.
func (gs *Groups) RemoveMember(ctx context.Context, group uint32, id member.ID) error {
	_, err := onLeaderOf(ctx, gs, group, rpc.MethodRemoveMember, id, gs.Group, (*Group).removeMemberAsLeader)
	return err
}

func (g *Group) removeMemberAsLeader(ctx context.Context, id member.ID) (none struct{}, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return none, err
	}
	defer unlock()
	if found, err := g.checkRemovalAsLeader(ctx, id.NodeID()); err != nil || found != id {
		return none, err
	}
	if id == g.self {
		if _, err := g.transferAsLeader(ctx, ""); err != nil {
			return none, err
		}
		return none, replica.NotLeader(g.ID) // so that the caller asks the next leader
	}
	if err := g.Replica.Remove(ctx, id); err != nil {
		return none, err
	}
	g.logger.Info("removed a node", "removed", id)
	return none, nil
}

// mustStay reports whether a request to remove a node has been overtaken by a cancel. With a placement, a running node
// only goes while it is leaving. One that is down may be replaced at any time.
func (c *Catalog) mustStay(ctx context.Context, id member.ID) bool {
	view := c.catalogView()
	if !view.IsPlaced() || view.IsRemoved(string(id)) || slices.Contains(view.Placement.Leaving, string(id)) {
		return false
	}
	status, responded := c.peers.Status(id)
	if !responded {
		return id == c.self
	}
	_, err := c.peers.Ask(ctx, status.Member) // its last status may be 3 s old
	return err == nil
}

// StandOnlyIfNeeded keeps a removed node out of elections, unless the others have no leader and may still count its
// vote. If it has the best log, none of them can win. It transfers leadership afterwards.
func (g *Group) StandOnlyIfNeeded() {
	voters := g.Replica.Voters()
	responds := func(id member.ID) bool { _, ok := g.peers.Status(id); return ok }
	mayStand := slices.Contains(voters, g.self) && g.repairState() == nil
	if mayStand && slices.ContainsFunc(voters, responds) && !othersHaveLeader(g.peers, g.ID) {
		g.Replica.AllowElections()
	} else {
		g.Replica.StopElections()
	}
}

// RemovedProblem is the error for a change that would bring a removed node back.
func RemovedProblem(id member.ID) error {
	return api.NewProblem(api.Conflict, "node %s was removed from this cluster; %s", id.NodeID(), member.ReuseHint)
}
