package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// notInCluster says why a new node can't do anything yet.
const notInCluster = "this node is not in a cluster yet; 'rlstore status' says why"

// Ready returns the readiness checks. The node can serve if all of them are OK.
func (n *Node) Ready() []describe.ReadinessCheck {
	notMember := ""
	if n.Removed() {
		notMember = removedMessage
	} else if n.awaitsApproval() {
		notMember = n.approvalMessage()
	}
	checks := []describe.ReadinessCheck{
		{Name: "cluster", OK: n.groups().formed(), Detail: notInCluster},
		{Name: "member", OK: notMember == "", Detail: notMember},
		{Name: "draining", OK: n.draining.Load() == 0, Detail: "this node is drained or shutting down"},
		{Name: "disk", OK: n.space.warning() == "", Detail: n.space.warning()},
	}
	for _, g := range n.groups().all {
		name := "catalog"
		if g.ID != catalogID {
			name = fmt.Sprintf("shard-%d", g.ID)
		}
		detail := g.whyNotReady()
		if detail == "" && g.ID == catalogID && !n.CatalogCurrent() {
			detail = "this node has not caught up yet"
		}
		checks = append(checks, describe.ReadinessCheck{Name: name, OK: detail == "", Detail: detail})
	}
	return checks
}

// whyNotReady returns why this node can't serve a group, or "" if it can.
func (g *group) whyNotReady() string {
	if detail := g.repair.progress(g.findLeader()); detail != "" {
		return detail
	}
	applied, committed := g.Raft.AppliedIndex(), g.Committed()
	switch leader := g.Leader(); {
	case leader == "":
		return "no leader is known"
	case leader == g.NodeID && !g.serving.Load():
		return "this node is the new leader and is not serving yet"
	case applied+peers.MaxLag < committed:
		return fmt.Sprintf("this node is %d entries behind", committed-applied)
	case !g.IsVoter(g.NodeID): // a rolling restart must wait for the vote
		return "this node has no vote yet"
	}
	return ""
}

// leaderlessAfter is how long a group may lack a leader before the node warns. It allows for a few elections.
const leaderlessAfter = 5 * time.Second

// warnIfLeaderless logs which groups can't elect a leader.
func (n *Node) warnIfLeaderless(context.Context) {
	var lost []string
	for _, g := range n.groups().all {
		if g.IsMember(n.self.ID) && g.Leaderless() > leaderlessAfter {
			lost = append(lost, groupLabel(g.ID))
		}
	}
	if lost != nil && !n.RemovalStarted() {
		n.logger.Warn("shards have no leader, so their requests are failing; 'rlstore status' says why", "shards", lost)
	}
}
