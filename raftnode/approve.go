package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// needsApproval reports whether an operator has to let a node join. That is always the case if its name is
// taken: only the operator knows whether the old node has lost its disk or is just down.
func (n *Node) needsApproval(catalog *group.Catalog, m member.Member) bool {
	_, taken := catalog.MemberNamed(m.ID.Name())
	return !catalog.Replica.IsMember(m.ID) && (!n.cfg.AutoApprove || taken)
}

// approvalMessage tells the operator how to approve this node.
func (n *Node) approvalMessage() string {
	if slices.ContainsFunc(n.peers.Others(), func(m member.Member) bool { return m.ID.Name() == n.self.ID.Name() }) {
		return fmt.Sprintf("there is already a node %s in this cluster, and this node's data directory was empty; "+
			"if this node replaces it, run 'rlstore cluster replace %[1]s'", n.self.ID)
	}
	return fmt.Sprintf("this node is waiting for approval; to let it join, run 'rlstore cluster approve %s'", n.self.ID)
}

// awaitsApproval reports whether this node can't join its cluster until an operator approves it.
func (n *Node) awaitsApproval() bool {
	catalog, err := n.groups.Catalog()
	return err == nil && n.unapproved.Load() && !catalog.Replica.IsMember(n.self.ID)
}

// joinerTimeout is how long to wait for a node that may have just started.
const joinerTimeout = 3 * time.Second

// AddMember makes a node a member of every group. The node gets its vote when it has caught up with all
// groups. It must already be running, with --join pointing at this cluster. If it is waiting for approval,
// the addresses may be empty. Errors are *api.Problem.
func (n *Node) AddMember(ctx context.Context, name, raftAddr, httpURL string) error {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return err
	}
	m := member.Member{Raft: raftAddr, HTTP: httpURL}
	if m == (member.Member{}) {
		if m, err = awaitJoinRequest(ctx, n.peers, name); err != nil {
			if _, ok := catalog.MemberNamed(name); ok {
				return nil // it is a member already
			}
			return err
		}
	}
	if m.Raft == n.self.Raft {
		return checkMatches(n.self, name, m)
	}
	if m, err = awaitJoiner(ctx, n.peers, n.identity.Get().ClusterID, name, m); err != nil {
		return err
	}
	return n.addToAllGroups(ctx, m)
}

// addToAllGroups asks the leader of every group to add m.
func (n *Node) addToAllGroups(ctx context.Context, m member.Member) error {
	for _, g := range n.groups.All() {
		if err := g.AddMember(ctx, m); err != nil {
			if g.ID == group.CatalogID { // the first group, so nothing else has changed
				return err
			}
			return unfinishedProblem(m.ID, "added", err)
		}
	}
	awaitApplied(ctx, func() bool { return n.groups.All()[group.CatalogID].Replica.IsMember(m.ID) })
	n.peers.Learn([]member.Member{m})
	return nil
}

// awaitJoinRequest waits until exactly one node with this name asks to join, and returns it.
func awaitJoinRequest(ctx context.Context, tracker *peers.Tracker, name string) (m member.Member, problem error) {
	poll.Within(ctx, joinerTimeout, 50*time.Millisecond, func() bool {
		waiting := tracker.NewNodes()
		found := slices.DeleteFunc(slices.Clone(waiting), func(m member.Member) bool { return m.ID.Name() != name })
		switch {
		case len(waiting) == 0:
			problem = api.NewProblem(api.Conflict, "no node %s is waiting to join; "+
				"start it first, with an empty data directory and --join set to a member's raft address", name)
		case len(found) == 0:
			var ids []member.ID
			for _, w := range waiting {
				ids = append(ids, w.ID)
			}
			problem = api.NewProblem(api.Conflict, "no node %s is waiting to join, only %s", name, member.Names(ids))
		case len(found) == 1:
			m, problem = found[0], nil
		default:
			problem = api.NewProblem(api.Conflict,
				"several nodes with the id %s are waiting to join, such as %s and %s; stop all but one", name, found[0].Raft, found[1].Raft)
		}
		return problem == nil
	})
	return m, problem
}

// awaitJoiner waits until the node answers at its address with the expected name, and has found
// this cluster. It returns the node with its id.
func awaitJoiner(ctx context.Context, tracker *peers.Tracker, clusterID, name string,
	m member.Member) (joiner member.Member, problem error) {
	ctx, cancel := context.WithTimeout(ctx, joinerTimeout)
	defer cancel()
	_ = poll.Until(ctx, 50*time.Millisecond, func() bool {
		s, err := tracker.Ask(ctx, member.Member{Raft: m.Raft})
		var refused *mesh.RefusedError
		switch {
		case ctx.Err() != nil && problem != nil: // keep the error from the last complete attempt
			return false
		case errors.As(err, &refused) && !refused.Retryable:
			problem = api.NewProblem(api.Conflict, "the node at %s is in another cluster", m.Raft)
			return true
		case errors.Is(err, mesh.ErrHTTPPort):
			problem = api.NewProblem(api.Conflict, "%s %v", m.Raft, mesh.ErrHTTPPort)
			return true
		case errors.Is(err, syscall.ECONNREFUSED):
			problem = api.NewProblem(api.Conflict,
				"no node is listening at %s; start %s first, with --join set to a member's raft address", m.Raft, name)
			return false
		case err != nil:
			problem = api.NewProblem(api.Conflict, "no response from %s: %v", m.Raft, err)
			return false
		}
		if problem = checkMatches(s.Member, name, m); problem != nil {
			return true
		}
		if s.ClusterID != clusterID {
			problem = api.NewProblem(api.Conflict,
				"the node at %s has not found this cluster yet; its --join needs the raft address of a member", m.Raft)
			return false
		}
		joiner = s.Member
		return true
	})
	return joiner, problem
}

// checkMatches returns an error if a node's name or addresses don't match the request.
func checkMatches(actual member.Member, name string, asked member.Member) error {
	switch {
	case actual.ID.Name() != name:
		return api.NewProblem(api.InvalidRequest, "the node at %s is %s, not %s", asked.Raft, actual.ID, name)
	case actual.Raft != asked.Raft:
		return api.NewProblem(api.InvalidRequest, "the raft address of %s is %s, not %s", name, actual.Raft, asked.Raft)
	case actual.HTTP != asked.HTTP:
		return api.NewProblem(api.InvalidRequest, "the HTTP URL of %s is %s, not %s", name, actual.HTTP, asked.HTTP)
	}
	return nil
}

// awaitApplied gives this node up to a second to apply a change that a leader has confirmed.
func awaitApplied(ctx context.Context, applied func() bool) {
	poll.Within(ctx, time.Second, 10*time.Millisecond, applied)
}

// unfinishedProblem is the error for a membership change that failed after some of its steps were applied.
func unfinishedProblem(id member.ID, change string, cause error) error {
	return api.NewProblem(api.OutcomeUnknown, "node %s is only partly %s; repeat the request to finish. Last error: %s",
		id, change, api.AsProblem(cause).Detail)
}
