package raftnode

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// members returns the group's members with their current addresses, sorted by id. If those are unknown, it
// falls back to the address at which the member joined.
func (g *group) members() []Member {
	var list []Member
	for _, s := range g.Servers() {
		m, ok := g.state.peers.Member(member.ID(s.ID))
		if !ok {
			m = Member{ID: member.ID(s.ID), Raft: string(s.Address)}
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// memberNamed returns the member with this name.
func (g *group) memberNamed(name string) (m Member, ok bool) {
	for _, m := range g.members() {
		if m.ID.Name() == name {
			return m, true
		}
	}
	return m, false
}

// lockMembers lets the leader of g change its members, one change at a time.
func (g *group) lockMembers(ctx context.Context) (unlock func(), err error) {
	if err := g.membersLock.Acquire(ctx, 1); err != nil {
		return nil, api.NewProblem(api.Overloaded, "the members of %s are already being changed; try again", g)
	}
	if !g.serving.Load() {
		g.membersLock.Release(1)
		return nil, replica.NotLeader(g.ID)
	}
	return func() { g.membersLock.Release(1) }, nil
}

// awaitApplied gives this node up to a second to apply a change that a leader has confirmed.
func awaitApplied(ctx context.Context, applied func() bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = poll.Until(ctx, 10*time.Millisecond, applied)
}

// unfinishedProblem is the error for a membership change that failed after some of its steps were applied.
func unfinishedProblem(id member.ID, change string, cause error) error {
	return api.NewProblem(api.OutcomeUnknown, "node %s is only partly %s; repeat the request to finish. Last error: %s",
		id, change, api.AsProblem(cause).Detail)
}
