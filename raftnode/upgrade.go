package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/access"
)

// FinalizeUpgrade switches the cluster to the newest format that all members know. A single catalog entry
// decides this, and the shards follow automatically. Its errors are *api.Problem.
func (n *Node) FinalizeUpgrade(ctx context.Context) error {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return err
	}
	if err := catalog.CatchUp(ctx); err != nil { // to get the current list of members
		return err
	}
	newest := header.Newest
	for _, m := range catalog.Members() {
		if m.ID == n.self.ID {
			continue
		}
		s, err := n.peers.Ask(ctx, m) // its last status may be from before a rollback
		if err != nil {
			return api.NewProblem(api.Conflict,
				"node %s is not responding and may still be running an old version, so nothing was changed; "+
					"start or remove it first", m.ID.NodeID())
		}
		newest = min(newest, s.NewestFormat)
	}
	set := &catalogfsm.SetFormat{Format: newest, Secret: access.NewReceiptSecret(newest)}
	_, err = n.ChangeCatalog(ctx, catalogfsm.Command{SetFormat: set})
	return err
}
