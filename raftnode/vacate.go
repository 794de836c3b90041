package raftnode

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// With a replication factor, a node's shards move away before it is removed. The catalog records that it is leaving, and
// the catalog's leader removes it once it holds nothing, even if the operator's request has ended by then. Until
// then, the operator can cancel the removal.

// vacate returns when the named node holds no shard, and reports whether it was leaving for that. The error is an *api.Problem.
func (n *Node) vacate(ctx context.Context, name string) (_ bool, err error) {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return false, err
	}
	m, isMember := catalog.MemberNamed(name)
	if !isMember || n.isVacant(ctx, m.ID) {
		return isMember && n.isLeaving(m.ID), nil
	}
	if !n.isLeaving(m.ID) {
		if _, err := n.checkRemoval(ctx, name); err != nil {
			return false, err
		}
		if _, err := n.ChangeCatalog(ctx, catalogfsm.Command{Vacate: &catalogfsm.Vacate{ID: string(m.ID)}}); err != nil {
			return false, err
		}
	}
	wait := time.Hour
	if deadline, ok := ctx.Deadline(); ok { // leave time for the removal
		wait = time.Until(deadline) * 4 / 5
	}
	var wasLeaving, canceled bool // this node's catalog may be behind at first
	hasEnded := func() bool {
		leaving := n.isLeaving(m.ID)
		canceled, wasLeaving = wasLeaving && !leaving && !n.removalBegun(m.ID), leaving
		return canceled || n.isVacant(ctx, m.ID)
	}
	if !poll.Within(ctx, wait, 100*time.Millisecond, hasEnded) {
		return false, api.NewProblem(api.OutcomeUnknown, "the shards of node %s are still moving away, so keep it running; "+
			"the cluster removes it once they have moved. Repeat the request to wait for that", name)
	}
	if canceled {
		return false, api.RemovalCanceled(name)
	}
	return wasLeaving, nil
}

// isLeaving reports whether the cluster removes a node without another request.
func (n *Node) isLeaving(id member.ID) bool {
	view := n.CatalogView()
	return slices.Contains(view.Placement.Leaving, string(id)) || view.IsRemoved(string(id))
}

// isVacant reports whether nothing has to move before a node is removed.
func (n *Node) isVacant(ctx context.Context, id member.ID) bool {
	view := n.CatalogView()
	if !view.IsPlaced() && view.Settings.ReplicationFactor == "" || n.removalBegun(id) {
		return true
	}
	if !slices.Contains(view.Placement.Leaving, string(id)) || n.groups.HeldBy(id) > 0 {
		return false
	}
	// What this node knows of other nodes' shards may be 3 s old, and a shard can move to the node in less time.
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	for shard := uint32(1); shard < n.groups.Count(); shard++ {
		if found, err := n.groups.CheckRemoval(ctx, shard, id.NodeID()); err != nil || found == id {
			return false
		}
	}
	return len(view.Splits) == 0 || n.stillHasShardsOf(ctx, view)
}

// stillHasShardsOf reports whether the catalog has published no new shard since view.
func (n *Node) stillHasShardsOf(ctx context.Context, view *catalogfsm.View) bool {
	catalog, err := n.groups.Catalog()
	return err == nil && catalog.CatchUp(ctx) == nil && n.CatalogView().Shards() == view.Shards()
}

// removeVacant removes the leaving nodes that hold nothing, and finishes interrupted removals, if this node leads the catalog.
func (n *Node) removeVacant(ctx context.Context) {
	catalog, _ := n.groups.Catalog()
	for _, s := range catalog.Replica.Servers() {
		if id := s.ID; catalog.Serving() && n.isLeaving(id) && n.isVacant(ctx, id) {
			ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
			if err := n.remove(ctx, id.NodeID(), id, true); err != nil {
				n.logger.Debug("could not remove a node whose shards have moved; trying again", "error", err)
			}
			cancel()
		}
	}
}
