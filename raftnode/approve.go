package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/group"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// needsApproval reports whether an operator has to let a node join. That is always the case if its node ID is
// taken: only the operator knows whether the old node has lost its disk or is just down.
func (n *Node) needsApproval(catalog *group.Catalog, m member.Member) bool {
	_, taken := catalog.MemberNamed(m.ID.NodeID())
	return !catalog.Replica.IsMember(m.ID) && (!n.cfg.AutoApprove || taken)
}

// approvalMessage tells the operator how to approve this node.
func (n *Node) approvalMessage() string {
	if slices.ContainsFunc(n.peers.Others(), func(m member.Member) bool { return m.ID.NodeID() == n.self.ID.NodeID() }) {
		return fmt.Sprintf("there is already a node %s in this cluster, and this node's data directory was empty; "+
			"if this node replaces it, run 'rlstore cluster replace %[1]s'", n.self.ID.NodeID())
	}
	return fmt.Sprintf("this node is waiting for approval; to let it join, run 'rlstore cluster approve %s'",
		n.self.ID.NodeID())
}

// awaitsApproval reports whether this node can't join its cluster until an operator approves it.
func (n *Node) awaitsApproval() bool {
	catalog, err := n.groups.Catalog()
	return err == nil && n.toldToAwaitApproval.Load() && !catalog.Replica.IsMember(n.self.ID)
}

// newNodeTimeout is how long to wait for each step of a node that is joining. It asks the members once a second.
const newNodeTimeout = 3 * time.Second

// AddMember lets a node join. The node must already be running, with --join pointing at this cluster. If it is
// waiting for approval, the addresses may be empty. Errors are *api.Problem.
func (n *Node) AddMember(ctx context.Context, name, raftAddr, httpURL string) error {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return err
	}
	m, err := n.findNewNode(ctx, api.MemberRequest{ID: name, Raft: raftAddr, HTTP: httpURL})
	if err == nil {
		return n.approve(ctx, catalog, m)
	}
	if _, isMember := catalog.MemberNamed(name); isMember && raftAddr == "" && len(n.joinersNamed(name)) == 0 {
		return nil // it was approved before
	}
	return err
}

// approve adds m to the catalog's group. That one change is the approval: m then joins the shards by itself, like a
// node that needs no approval (join.go). approve waits briefly for that, so that the caller sees the result.
func (n *Node) approve(ctx context.Context, catalog *group.Catalog, m member.Member) error {
	if err := catalog.AddMember(ctx, m); err != nil {
		return err
	}
	poll.Within(ctx, newNodeTimeout, 10*time.Millisecond, func() bool {
		return !slices.ContainsFunc(n.commonGroups(), func(g *group.Group) bool { return !g.Replica.IsMember(m.ID) })
	})
	n.peers.Track([]member.Member{m})
	return nil
}

// findNewNode returns the node that an operator wants to add, after checking that it responds. If want has no
// addresses, the node must be waiting for approval.
func (n *Node) findNewNode(ctx context.Context, want api.MemberRequest) (m member.Member, err error) {
	if want.Raft == "" {
		if m, err = n.awaitJoinRequest(ctx, want.ID); err != nil {
			return m, err
		}
		want = m.ToAPI() // it can reach this node, but its own address may be wrong
	}
	if m, err = n.awaitNodeAt(ctx, want.Raft); err == nil && m.ToAPI() != want {
		err = api.NewProblem(api.InvalidRequest,
			"the node at %s has a different id or address: it is %s at %s and %s",
			want.Raft, m.ID.NodeID(), m.Raft, m.HTTP)
	}
	return m, err
}

// joinersNamed returns the nodes with this name that have recently asked to join.
func (n *Node) joinersNamed(name string) []member.Member {
	return slices.DeleteFunc(n.peers.Joiners(), func(m member.Member) bool { return m.ID.NodeID() != name })
}

// awaitJoinRequest waits until exactly one node with this name asks to join, and returns it.
func (n *Node) awaitJoinRequest(ctx context.Context, name string) (member.Member, error) {
	var found []member.Member
	poll.Within(ctx, newNodeTimeout, 50*time.Millisecond, func() bool {
		found = n.joinersNamed(name)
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
	poll.Within(ctx, newNodeTimeout, 50*time.Millisecond, func() bool {
		s, err = n.peers.Ask(ctx, member.Member{Raft: addr})
		if err == nil && s.ClusterID != n.nodeFile.Get().ClusterID {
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
