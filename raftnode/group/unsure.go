package group

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// unsureDetail describes a replica for which [replica.Replica.Unsure] is true.
const unsureDetail = "this node may have lost the end of its log when its machine stopped " +
	"or its volume was detached; it can't vote until it has caught up"

// RegainVote returns when a replica that may have lost the end of its log has it again, or when ctx ends.
//
// This is the short form of [Group.Repair]. The replica still knows its votes and the start of its log, so it stays a
// voter and needs only the missing entries. They all precede an entry that the leader commits now.
func (g *Group) RegainVote(ctx context.Context) {
	if !g.Replica.Unsure() {
		return
	}
	g.logger.Warn(unsureDetail)
	start := time.Now()
	var index uint64
	err := poll.Until(ctx, 100*time.Millisecond, func() bool {
		if index == 0 {
			ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
			defer cancel()
			index, _ = onLeader(ctx, g, rpc.MethodBarrier, struct{}{}, g.barrierAsLeader)
		}
		if index == 0 || g.Replica.Dispatched() < index {
			return false
		}
		err := g.Replica.MarkCaughtUp()
		if err != nil {
			g.cfg.OnFatal(fmt.Errorf("%s: record that %s has caught up: %w", g.cfg.DataDir, g, err))
		}
		return err == nil
	})
	if err == nil {
		g.logger.Info("this node has caught up and can vote again", "took", time.Since(start).Round(time.Millisecond))
	}
}

// barrierAsLeader commits an empty entry, and returns its index or a later one that is committed.
func (g *Group) barrierAsLeader(ctx context.Context, _ struct{}) (index uint64, err error) {
	if !g.Serving() {
		return 0, replica.NotLeader(g.ID)
	}
	if err := g.Replica.Barrier(ctx); err != nil {
		return 0, err
	}
	return g.Replica.Committed(), nil
}
