package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
)

// CaughtUpShards waits until this node's replicas have applied everything that was confirmed before the call. It
// returns the state machines of all shards, each with its cluster time.
func (n *Node) CaughtUpShards(ctx context.Context) (machines []*fsm.Machine, times []uint64, err error) {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return nil, nil, err
	}
	if err := catalog.CatchUp(ctx); err != nil {
		return nil, nil, err
	}
	view := n.CatalogView()
	for _, r := range view.SlotMap.Ranges {
		if n.groups.Shard(r.Shard) == nil {
			return nil, nil, api.NewProblem(api.NoLeader, "this node has no shard %d yet", r.Shard)
		}
	}
	shards := n.groups.Shards()
	for _, s := range shards {
		if err := s.CatchUp(ctx); err != nil {
			return nil, nil, err
		}
		if view.LastRestoreID != 0 && s.Machine.Stats().PendingRestoreID == view.LastRestoreID {
			return nil, nil, api.NewProblem(api.NoLeader, "a restore is about to finish; try again")
		}
	}
	for _, s := range shards {
		machines, times = append(machines, s.Machine), append(times, s.Time())
	}
	return machines, times, nil
}
