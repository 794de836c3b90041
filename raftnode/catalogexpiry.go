package raftnode

import (
	"context"
	"math"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/peers"
)

const (
	// expireEvery is how often the leader looks for expired overrides and tokens.
	expireEvery = time.Second
	// catalogTick is how often, in nanoseconds, the leader writes cluster time to the catalog's log while
	// anything in the catalog has an expiry time. A restart may lose at most that much time.
	catalogTick = uint64(time.Minute)
)

// CatalogTime returns an estimate of the catalog's cluster time. It is never ahead.
func (n *Node) CatalogTime() uint64 {
	stamp, _ := n.catalog.Last()
	groups := n.groups()
	if !groups.formed() {
		return stamp
	}
	return groups.catalog.Time.Estimate(stamp)
}

// expire removes expired overrides, tokens and restores. It runs on the catalog's leader.
func (c *catalogGroup) expire(ctx context.Context) {
	next := c.state.catalog.View().NextExpiry()
	if next == math.MaxUint64 {
		return
	}
	now := c.Time.Now()
	if stamp, _ := c.state.catalog.Last(); now < next && now < stamp+catalogTick {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peers.CallTimeout)
	defer cancel()
	if _, err := c.change(ctx, catalogfsm.Command{Expire: &catalogfsm.Expire{}}); err != nil {
		c.Logger.Debug("could not remove expired overrides and tokens; trying again", "error", err)
	}
}
