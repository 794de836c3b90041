package group

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// This file lets a node go on while some groups have no leader; see docs/decisions/0040.

// hasLeader reports whether this replica knows of a leader, or one on a node that responds.
func (g *Group) hasLeader() bool { return g.Replica.Leader() != "" || othersHaveLeader(g.peers, g.ID) }

// HasLeader reports whether a group has a leader, even one that is not serving yet. This node need not have the group.
func (gs *Groups) HasLeader(id uint32) bool {
	if g, err := gs.Group(id); err == nil {
		return g.hasLeader()
	}
	return othersHaveLeader(gs.cfg.Peers, id)
}

func othersHaveLeader(others *peers.Tracker, group uint32) bool {
	return slices.ContainsFunc(others.Others(), func(m member.Member) bool {
		status, _ := others.Status(m.ID)
		r, _ := status.Replica(group)
		return r.Leader != "" && !r.Incomplete // a replica under repair never gives up on its last leader
	})
}

// downAfter is how long a node that has started looks for a group's leader. That is enough to reach the other nodes, and
// for an election.
func (g *Group) downAfter() time.Duration { return max(peers.ReachableFor, 3*g.cfg.ElectionTimeout) }

// isDown reports whether the group has lacked a leader for longer than an election takes.
func (g *Group) isDown() bool { return g.Replica.LeaderlessFor() >= g.downAfter() && !g.hasLeader() }

// IsDown reports whether a shard has lacked a leader for longer than an election takes. This node need not have it.
func (gs *Groups) IsDown(id uint32) bool {
	if s := gs.Shard(id); s != nil {
		return s.isDown()
	}
	catalog := gs.open.Load().catalog
	return !gs.Leader(id).Known && time.Since(catalog.openedAt) >= catalog.downAfter()
}

// AnyShardServes reports whether this node knows where to send the takes of at least one shard.
func (gs *Groups) AnyShardServes() bool {
	for id := uint32(1); id < gs.Count(); id++ {
		if gs.Leader(id).Known {
			return true
		}
	}
	return false
}

// Leaderless reports whether this node decides by its copy of the catalog, although it has no leader to confirm it.
func (c *Catalog) Leaderless() bool { return c.Usable() && !c.hasLeader() }

// Resume makes the copy from before the start usable, if the catalog turns out to have no leader. It returns once the
// copy has been current, and a restart would bring it back. Call it when the node begins to ask the others for their
// status.
func (c *Catalog) Resume(ctx context.Context) {
	leaderlessSince := time.Now()
	_ = poll.Until(ctx, 50*time.Millisecond, func() bool {
		switch {
		case c.Current():
			return c.Replica.SaveProgress()
		case !c.wasCurrent() && c.lacksCommands():
			c.usable.Store(false) // until it has borrowed them
		case c.hasLeader():
			leaderlessSince = time.Now()
		case time.Since(leaderlessSince) >= c.downAfter() && c.mayUseOwnCopy() && !c.usable.Swap(true):
			c.logger.Warn("the catalog has no leader, so this node is using the policies and tokens that it had "+
				"before it started; 'rlstore status' says which nodes are down", "revision", c.catalogView().Revision)
		}
		return false
	})
}

// mayUseOwnCopy reports whether a node that has yet to hear from a leader can continue where it stopped.
func (c *Catalog) mayUseOwnCopy() bool {
	if c.Replica.Resumed() == nil || c.wasCurrent() || c.cfg.RemovalBegun(c.self) {
		return false
	}
	return c.timeAfterDowntime() > 0 || c.catalogView().NextExpiry() == math.MaxUint64
}

// lacksCommands reports whether a node that responds has applied more of the catalog than this one.
func (c *Catalog) lacksCommands() bool {
	_, applied := c.Replica.LastCommand()
	return slices.ContainsFunc(c.peers.Others(), func(m member.Member) bool { return c.lastCommandOf(m.ID) > applied })
}

// wasCurrent reports whether the copy has been current since the node started.
func (c *Catalog) wasCurrent() bool { return !c.verifiedAt.Load().IsZero() }

// timeAfterDowntime returns the catalog's time as if no node had been down, or 0 if that is unknown. Without it, a restart
// would bring expired tokens back. It relies on the time of day, so no other node may learn it.
func (c *Catalog) timeAfterDowntime() uint64 {
	resumed := c.Replica.Resumed()
	if resumed == nil || resumed.AppendedAt.IsZero() {
		return 0
	}
	return resumed.Timestamp + uint64(max(0, c.openedAt.Sub(resumed.AppendedAt))+time.Since(c.openedAt))
}
