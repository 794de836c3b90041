package group

import (
	"context"
	"time"

	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// BorrowEvery is how often to call [Catalog.Borrow]. It is also how long Raft gets to deliver a command itself. A status
// can be a second old, and the sum must stay below peerApplyTimeout.
const BorrowEvery = 200 * time.Millisecond

// Borrow gets the commands that other nodes have applied, if Raft doesn't deliver them. Otherwise, each change of the
// catalog would make a node with a hanging disk reject takes.
func (c *Catalog) Borrow(ctx context.Context) {
	isStranded := c.Replica.Resumed() != nil && (!c.hasLeader() || c.Replica.LeaderlessFor() > c.cfg.ElectionTimeout)
	hasCopy := c.wasCurrent() || isStranded
	leads := c.Replica.IsLeader() && c.newerLeader() == "" // its callers wait for the results
	if !hasCopy || leads || c.cfg.RemovalBegun(c.self) {
		return
	}
	for _, m := range c.peers.Others() {
		wait, cancel := context.WithTimeout(ctx, BorrowEvery)
		isMissing := awaitIndex(wait, c.Replica.LastCommand, c.lastCommandOf(m.ID)) != nil
		cancel()
		if !isMissing {
			continue
		}
		if err := c.borrowFrom(ctx, m); err != nil {
			c.logger.Debug("could not fetch catalog changes from a peer", "peer", m.ID, "error", err)
		}
		c.RefreshAge()
	}
}

func (c *Catalog) borrowFrom(ctx context.Context, m member.Member) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var commands []replica.Command
	_, applied := c.Replica.LastCommand()
	if err := rpc.Call(ctx, c.cfg.Port, m, rpc.MethodLendCatalog, rpc.GroupCall[uint64]{Request: applied}, &commands); err != nil {
		return err
	}
	return c.Replica.Borrow(ctx, commands)
}

func (c *Catalog) lend(_ context.Context, after uint64) ([]replica.Command, error) {
	return c.Replica.Lend(after), nil
}

// lastCommandOf returns the index of the last command that another node has applied, or 0 if it doesn't respond.
func (c *Catalog) lastCommandOf(id member.ID) uint64 {
	status, _ := c.peers.Status(id)
	r, _ := status.Replica(CatalogID)
	return r.LastCommand
}
