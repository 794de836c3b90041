package raftnode

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rlstore/rlstore/raftnode/peers"
)

// notInCluster says why a new node can't do anything yet.
const notInCluster = "this node is not in a cluster yet; 'rlstore status' says why"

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
