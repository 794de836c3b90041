package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	want := api.MemberRequest{ID: name, Raft: raftAddr, HTTP: httpURL}
	if raftAddr == "" {
		waiting, err := n.awaitJoinRequest(ctx, name)
		if err != nil {
			if _, ok := catalog.MemberNamed(name); ok {
				return nil // it was approved before
			}
			return err
		}
		want = waiting.Request() // it can reach this node, but its own address may be wrong
	}
	m, err := n.awaitNodeAt(ctx, want.Raft)
	if err != nil {
		return err
	}
	if m.Request() != want {
		return api.NewProblem(api.InvalidRequest,
			"the node at %s has another name or address: it is %s at %s and %s", want.Raft, m.ID, m.Raft, m.HTTP)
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
func (n *Node) awaitJoinRequest(ctx context.Context, name string) (member.Member, error) {
	var found []member.Member
	poll.Within(ctx, joinerTimeout, 50*time.Millisecond, func() bool {
		found = slices.DeleteFunc(n.peers.NewNodes(), func(m member.Member) bool { return m.ID.Name() != name })
		return len(found) == 1
	})
	switch len(found) {
	case 0:
		return member.Member{}, api.NewProblem(api.Conflict, "no node %s is waiting to join; %s", name, startHint)
	case 1:
		return found[0], nil
	}
	return member.Member{}, api.NewProblem(api.Conflict,
		"several nodes with the id %s are waiting to join, such as %s and %s; stop all but one",
		name, found[0].Raft, found[1].Raft)
}

const startHint = "start it first, with an empty data directory and --join set to a member's raft address"

// awaitNodeAt waits until the node at a raft address responds and has found this cluster, and returns it.
func (n *Node) awaitNodeAt(ctx context.Context, addr string) (member.Member, error) {
	var s peers.Status
	var err error
	poll.Within(ctx, joinerTimeout, 50*time.Millisecond, func() bool {
		s, err = n.peers.Ask(ctx, member.Member{Raft: addr})
		if err == nil && s.ClusterID != n.identity.Get().ClusterID {
			err = errors.New("it has not found this cluster")
		}
		return err == nil
	})
	if err != nil {
		return s.Member, api.NewProblem(api.Conflict,
			"can't add the node at %s: %v; %s", addr, mesh.Cause(err), startHint)
	}
	return s.Member, nil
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
