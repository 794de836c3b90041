package raftnode

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/observe/health"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// Auto-repair is only a trigger. [health.PlanRepair] decides, for the status of every node and for the catalog's leader, which
// then writes one entry. The cluster's usual work does the rest, whoever leads:
//
//   - To replace a node, the entry removes it. [Node.removeVacant] finishes that, and the waiting node joins like any other
//     that has a certificate.
//   - To move its replicas, the entry marks it, and the placement treats it like a node with a full disk until it is back.

// silenceOf returns for how long no node that is up has heard from a member. So a broken link is no silence.
func (n *Node) silenceOf(id member.ID) time.Duration {
	silence := n.peers.Silences()[id]
	for _, m := range n.peers.Others() {
		if s, isUp := n.peers.Status(m.ID); isUp {
			silence = min(silence, s.Silences[id])
		}
	}
	return silence
}

// planRepairs says what the cluster will do about each unresponsive member.
func (n *Node) planRepairs(c *api.Cluster, members []member.Member) (plans []api.Repair) {
	view := n.CatalogView()
	for _, m := range members {
		silence := n.silenceOf(m.ID)
		if silence == 0 || n.isLeaving(m.ID) {
			continue
		}
		after, _ := time.ParseDuration(view.Settings.AutoRepair) // 0 if it is off
		node := health.SilentNode{
			ID: m.ID.NodeID(), Silence: silence, RepairAfter: after, HasCertificates: n.cfg.AutoApprove, IsAway: view.IsAway(string(m.ID)),
		}
		if plan, ok := health.PlanRepair(c, node); ok {
			plans = append(plans, n.withFailure(plan))
		}
	}
	if awaitsSuccessor(view, members) {
		plans = append(plans, api.Repair{Node: member.ID(view.Repair.Member).NodeID(), Action: api.RepairJoining})
	}
	return plans
}

// awaitsSuccessor reports whether auto-repair has removed a member, and no node with its node ID has been one since.
func awaitsSuccessor(view *catalogfsm.View, members []member.Member) bool {
	old := member.ID(view.Repair.Member)
	if view.Repair.Action != api.RepairReplace || view.Settings.AutoRepair == "" {
		return false
	}
	isSuccessor := func(id string) bool { return member.ID(id) != old && member.ID(id).NodeID() == old.NodeID() }
	removedSince := view.RemovedMembers[slices.Index(view.RemovedMembers, string(old))+1:]
	return !slices.ContainsFunc(removedSince, isSuccessor) &&
		!slices.ContainsFunc(members, func(m member.Member) bool { return isSuccessor(string(m.ID)) })
}

// withFailure gives a plan the reason for which the catalog's leader can't carry it out, if there is one.
func (n *Node) withFailure(plan api.Repair) api.Repair {
	failures := []*api.Repair{n.failedRepair.Load()}
	for _, m := range n.peers.Others() {
		if s, isUp := n.peers.Status(m.ID); isUp {
			failures = append(failures, s.FailedRepair)
		}
	}
	for _, f := range failures {
		if f != nil && f.Node == plan.Node && f.Action == plan.Action {
			plan.Reason = f.Reason
		}
	}
	return plan
}

// autoRepair begins or ends a repair, if this node leads the catalog.
func (n *Node) autoRepair(ctx context.Context) {
	var failed *api.Repair
	defer func() { n.failedRepair.Store(failed) }()
	catalog, _ := n.groups.Catalog()
	if !catalog.Serving() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*rpc.Timeout)
	defer cancel()
	var err error
	view := n.CatalogView()
	if id := member.ID(view.Repair.Member); view.IsAway(string(id)) && n.responds(id) {
		_, err = n.ChangeCatalog(ctx, catalogfsm.Command{SetRepair: &catalogfsm.SetRepair{}})
	} else if plan, isDue := n.dueRepair(); isDue {
		if err = n.beginRepair(ctx, plan); err != nil {
			failed = &api.Repair{Node: plan.Node, Action: plan.Action, Reason: api.AsProblem(err).Detail}
		}
	}
	if err != nil {
		n.logger.Warn("auto-repair could not continue; trying again", "error", err)
	}
}

func (n *Node) responds(id member.ID) bool {
	_, ok := n.peers.Status(id)
	return ok || id == n.self.ID
}

func (n *Node) dueRepair() (_ api.Repair, isDue bool) {
	if len(n.peers.Silences()) > 0 {
		for _, p := range n.Cluster().Repairs {
			if p.InMS == 0 && (p.Action == api.RepairReplace || p.Action == api.RepairMove) {
				return p, true
			}
		}
	}
	return api.Repair{}, false
}

func (n *Node) beginRepair(ctx context.Context, plan api.Repair) error {
	catalog, _ := n.groups.Catalog()
	silent, _ := catalog.MemberNamed(plan.Node)
	if plan.Action == api.RepairReplace { // this can't be undone, so ask everybody again
		if _, err := n.findNewNode(ctx, api.MemberRequest{ID: plan.Node}); err != nil {
			return err
		}
		if _, err := n.askGroupsAboutRemoval(ctx, plan.Node); err != nil {
			return err
		}
		if _, err := n.peers.Ask(ctx, silent); err == nil {
			return nil
		}
	}
	n.logger.Warn("a node has been unresponsive for too long; starting auto-repair",
		"peer", silent.ID, "action", plan.Action)
	_, err := n.ChangeCatalog(ctx, catalogfsm.Command{SetRepair: &catalogfsm.SetRepair{Member: string(silent.ID), Action: plan.Action}})
	return err
}

// wasReplacedByRepair reports whether the last repair has put a running member in the place of the named node, and no other waits.
func (n *Node) wasReplacedByRepair(name string) bool {
	catalog, err := n.groups.Catalog()
	last := n.CatalogView().Repair
	if err != nil || last.Action != api.RepairReplace || member.ID(last.Member).NodeID() != name {
		return false
	}
	m, isMember := catalog.MemberNamed(name)
	isAnother := func(joiner member.Member) bool { return joiner.ID != m.ID }
	isUp := m.ID == n.self.ID || !n.peers.IsSilent(m.ID)
	return isMember && isUp && !n.removalBegun(m.ID) && !slices.ContainsFunc(n.joinersNamed(name), isAnother)
}
