package raftnode

import (
	"context"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// AuthEnabled reports whether requests need a token. If this node's catalog may be stale, for example right
// after a start, it also honors the setting saved in node.json.
func (n *Node) AuthEnabled() bool {
	if n.cfg.RequireAuth || n.catalog.View().Auth {
		return true
	}
	return n.identity.Get().Auth && !n.CatalogCurrent() || n.catalog.View().Auth // it may have just caught up
}

// requireAuth enables auth for [Config.RequireAuth]. Otherwise, anyone could create an admin token at
// a node without a root token, and use it here.
func (n *Node) requireAuth(ctx context.Context) {
	if !n.cfg.RequireAuth || n.catalog.View().Auth {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := n.ChangeCatalog(ctx, catalogfsm.Command{SetAuth: &catalogfsm.SetAuth{Enabled: true}}, false); err != nil {
		n.logger.Debug("could not enable auth; trying again", "error", err)
	}
}

// saveAuth keeps node.json up to date for [Node.AuthEnabled].
func (c *catalogGroup) saveAuth(context.Context) {
	current, auth := c.groupList().catalogCurrent(), c.catalog.View().Auth
	if !current || c.identity.Get().Auth == auth {
		return
	}
	if err := c.identity.Update(func(id *disk.Identity) error { id.Auth = auth; return nil }); err != nil {
		c.Logger.Warn("could not save in node.json whether requests need a token; trying again", "error", err)
	}
}
