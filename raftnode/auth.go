package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// AuthEnabled reports whether requests need a token. If this node's catalog may be stale, for example right
// after a start, it also honors the setting saved in node.json.
func (n *Node) AuthEnabled() bool {
	if n.cfg.RootTokenFingerprint != "" || n.catalog.View().Auth {
		return true
	}
	return n.identity.Get().Auth && !n.CatalogCurrent() || n.catalog.View().Auth // it may have just caught up
}

// requireAuth enables auth if this node has a root token. Otherwise, anyone could create an admin token at
// a node without a root token, and use it here.
func (n *Node) requireAuth(ctx context.Context) {
	if n.cfg.RootTokenFingerprint == "" || n.catalog.View().Auth {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.CallTimeout)
	defer cancel()
	if _, err := n.ChangeCatalog(ctx, catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}}, false); err != nil {
		n.logger.Debug("could not enable auth; trying again", "error", err)
	}
}

// checkNoRootToken returns an error if a reachable node has a root token, and would enable auth again.
func (n *Node) checkNoRootToken() error {
	for _, m := range n.peers.Members() {
		if s, _ := n.statusOf(m.ID); s.RootTokenFingerprint != "" {
			return api.NewProblem(api.Conflict,
				"auth can't be disabled, because node %s has a root token; restart all nodes without --root-token-file first", m.ID)
		}
	}
	return nil
}

// saveAuth keeps node.json up to date for [Node.AuthEnabled].
func (c *catalogGroup) saveAuth(context.Context) {
	current, auth := c.state.groups().catalogCurrent(), c.state.catalog.View().Auth
	if !current || c.state.identity.Get().Auth == auth {
		return
	}
	if err := c.state.identity.Update(func(id *disk.Identity) error { id.Auth = auth; return nil }); err != nil {
		c.Logger.Warn("could not record in node.json whether requests need a token; trying again", "error", err)
	}
}
