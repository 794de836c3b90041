package raftnode

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// notInCluster says why a new node can't do anything yet.
const notInCluster = "this node is not in a cluster yet; 'rlstore status' says why"

// Removed reports whether the cluster has removed this node.
func (n *Node) Removed() bool { return n.identity.Get().Removed }

// RemovalStarted reports whether the cluster has removed this node or is removing it.
func (n *Node) RemovalStarted() bool { return n.Removed() || n.isRemoved(n.self.ID) }

// CatalogCurrent reports whether this node's copy of the catalog is up to date. If not, the node
// may lack recent policies, so it must not answer that a policy does not exist.
//
// A change of the catalog waits for this node for peerTimeout, unless others have not heard from it
// for longer than that. So if the copy was up to date once, it counts as such for peerTimeout.
func (n *Node) CatalogCurrent() bool { return n.groupList().catalogCurrent() }

// catalogCurrent is [Node.CatalogCurrent].
func (gs groups) catalogCurrent() bool { return gs != nil && gs.catalog().age() < peerTimeout }

// age returns how long ago this node's copy of the catalog was last known to be up to date.
func (c *catalogGroup) age() time.Duration {
	if c.identity.Get().Removed || c.catalog.View().SlotMapVersion() == 0 {
		return replica.Never
	}
	if c.leading.Load() {
		now := time.Now()
		c.currentAt.Store(&now)
		return 0
	}
	// A leader that serves has applied every change from before this node asked.
	s, _ := c.peers.Status(c.Leader())
	r, ok := s.Replica(0)
	if _, command := c.catalog.Last(); ok && r.Serving && command >= r.Command {
		c.currentAt.Store(&s.Asked)
	}
	if at := c.currentAt.Load(); at != nil {
		return time.Since(*at)
	}
	return replica.Never
}

// awaitsApproval reports whether this node can't join its cluster before an operator approves it.
func (n *Node) awaitsApproval() bool { return n.unapproved.Load() && !n.groupList()[0].Has(n.self.ID) }

// Check is one of the conditions for being ready.
type Check struct {
	Name   string
	OK     bool
	Detail string // why it is not OK
}

// Ready reports whether this node can serve.
func (n *Node) Ready() []Check {
	notMember := ""
	if n.Removed() {
		notMember = removedMessage
	} else if n.awaitsApproval() {
		notMember = n.approvalMessage()
	}
	checks := []Check{
		{"cluster", n.groups.Load() != nil, notInCluster},
		{"member", notMember == "", notMember},
		{"draining", n.draining.Load() == 0, "this node is drained or shutting down"},
		{"disk", n.space.warning() == "", n.space.warning()},
	}
	for _, g := range n.groupList() {
		name := "catalog"
		if g.ID != 0 {
			name = fmt.Sprintf("shard-%d", g.ID)
		}
		detail := g.notReady()
		if detail == "" && g.ID == 0 && !n.CatalogCurrent() {
			detail = "this node has not caught up yet"
		}
		checks = append(checks, Check{name, detail == "", detail})
	}
	return checks
}

// notReady returns why this node can't serve a group, or "" if it can.
func (g *group) notReady() string {
	if detail := g.repair.detail(g.findLeader()); detail != "" {
		return detail
	}
	applied, committed := g.Raft.AppliedIndex(), g.Committed()
	switch leader := g.Leader(); {
	case leader == "":
		return "no leader is known"
	case leader == g.NodeID && !g.leading.Load():
		return "this node is the new leader and is not serving yet"
	case applied+peers.MaxLag < committed:
		return fmt.Sprintf("this node is %d entries behind", committed-applied)
	case !slices.Contains(g.Voters(), g.NodeID): // a rolling restart must not go on yet
		return "this node has no vote yet"
	}
	return ""
}

// leaderlessAfter is longer than a few elections.
const leaderlessAfter = 5 * time.Second

// warnOfLostLeaders logs which groups can't elect a leader.
func (n *Node) warnOfLostLeaders(context.Context) {
	var lost []string
	for _, g := range n.groupList() {
		if g.Has(n.self.ID) && g.Leaderless() > leaderlessAfter {
			lost = append(lost, groupLabel(g.ID))
		}
	}
	if lost != nil && !n.RemovalStarted() {
		n.logger.Warn("shards have no leader, so their requests fail; 'rlstore status' says why", "shards", lost)
	}
}
