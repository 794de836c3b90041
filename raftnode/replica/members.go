package replica

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/member"
)

// Server is a member of a group, with the raft address at which it joined.
type Server struct {
	member.Member
	Voter bool
}

// Servers returns the group's members, as far as this node knows.
func (r *Replica) Servers() (list []Server) {
	for _, s := range r.raftServers() {
		m := member.Member{ID: member.ID(s.ID), Raft: string(s.Address)}
		list = append(list, Server{m, s.Suffrage == raft.Voter})
	}
	return list
}

// raftServers returns nil until Raft has started.
func (r *Replica) raftServers() []raft.Server {
	started := r.started.Load()
	if started == nil {
		return nil
	}
	f := started.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// Voters lists the group's voters, sorted.
func (r *Replica) Voters() []member.ID {
	voters, _ := r.Membership()
	return voters
}

// Membership lists the group's voters and its other members at one moment, sorted.
func (r *Replica) Membership() (voters, nonvoters []member.ID) {
	for _, s := range r.Servers() {
		if s.Voter {
			voters = append(voters, s.ID)
		} else {
			nonvoters = append(nonvoters, s.ID)
		}
	}
	slices.Sort(voters)
	slices.Sort(nonvoters)
	return voters, nonvoters
}

// IsMember reports whether a node is a member of the group.
func (r *Replica) IsMember(id member.ID) bool {
	return slices.ContainsFunc(r.Servers(), func(s Server) bool { return s.ID == id })
}

// IsVoter reports whether a node is a voting member of the group.
func (r *Replica) IsVoter(id member.ID) bool { return slices.Contains(r.Voters(), id) }

// AddNonvoter adds a member that gets the log, but doesn't vote.
func (r *Replica) AddNonvoter(ctx context.Context, m member.Member) error {
	return r.awaitCommit(ctx, r.raft.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.Raft), 0, enqueueTimeout))
}

// Promote gives a member a vote.
func (r *Replica) Promote(ctx context.Context, m member.Member) error {
	return r.awaitCommit(ctx, r.raft.AddVoter(raft.ServerID(m.ID), raft.ServerAddress(m.Raft), 0, enqueueTimeout))
}

// Demote takes a member's vote away.
func (r *Replica) Demote(ctx context.Context, id member.ID) error {
	return r.awaitCommit(ctx, r.raft.DemoteVoter(raft.ServerID(id), 0, enqueueTimeout))
}

// Remove removes a member.
func (r *Replica) Remove(ctx context.Context, id member.ID) error {
	return r.awaitCommit(ctx, r.raft.RemoveServer(raft.ServerID(id), 0, enqueueTimeout))
}
