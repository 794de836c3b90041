package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// AuthEnabled reports whether requests need a token.
func (n *Node) AuthEnabled() bool {
	return n.cfg.RootTokenFingerprint != "" || n.CatalogView().AuthEnabled ||
		authEnabledInCluster(n.nodeFile.Get().AuthEnabled, n.CatalogUsable, n.CatalogView)
}

// authEnabledInCluster returns the catalog's setting. While this node's copy isn't usable, for example right
// after a start, the setting saved in node.json counts too.
//
// It must call isUsable first. Otherwise, it could read a stale "off", then learn that the copy has just caught up,
// and so ignore the saved "on". The parameters are functions so that a test can check this order.
func authEnabledInCluster(saved bool, isUsable func() bool, catalog func() *catalogfsm.View) bool {
	return saved && !isUsable() || catalog().AuthEnabled
}

// enableAuthForRootToken enables auth if this node has a root token. Otherwise, anyone could create an admin token on
// a node without a root token, and use it here.
func (n *Node) enableAuthForRootToken(ctx context.Context) {
	if n.cfg.RootTokenFingerprint == "" || n.CatalogView().AuthEnabled {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	if _, err := n.ChangeCatalog(ctx, catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}}); err != nil {
		n.logger.Debug("could not enable auth; trying again", "error", err)
	}
}

// checkNoRootToken returns an error if a reachable node has a root token, and would enable auth again.
func (n *Node) checkNoRootToken() error {
	for _, m := range n.peers.Members() {
		if s, _ := n.statusOf(m.ID); s.RootTokenFingerprint != "" {
			return api.NewProblem(api.Conflict,
				"auth can't be disabled, because node %s has a root token; "+
					"restart all nodes without --root-token-file first", m.ID.NodeID())
		}
	}
	return nil
}
