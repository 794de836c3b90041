package group

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// logLossDetail describes a replica for which [replica.Replica.MayHaveLostLog] is true.
const logLossDetail = "this node may have lost the end of its log when its machine stopped " +
	"or its volume was detached; it can't vote until it has caught up"

// RegainVote returns when a replica that may have lost the end of its log has it again, or when ctx ends.
//
// This is the short form of [Group.Repair]. The replica still knows its votes and the start of its log, so it stays a
// voter and needs only the missing entries. They all precede an entry that the leader commits now.
func (g *Group) RegainVote(ctx context.Context) {
	if !g.Replica.MayHaveLostLog() {
		return
	}
	g.logger.Warn(logLossDetail)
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

// recordGap tells the operator and the state machine that takes may be lost, so that refunds of them lower no bill. It
// fails only if ctx ends. It must come before [Group.Serving], because replicas then stop reporting possible log loss,
// and a later leader would no longer know of the loss.
func (s *Shard) recordGap(ctx context.Context) error {
	s.logger.Warn("takes may be lost: most machines or volumes stopped before their logs were synced. " +
		"The shard continues from the best log, which lacks at most the last --fsync-interval")
	// All voters have just voted. Without the clock of one of them, a single wrong one would end the gap too early.
	poll.Within(ctx, peers.ReachableFor, 50*time.Millisecond, func() bool {
		clocks, members := s.memberClocks()
		return len(clocks) == members
	})
	return poll.Until(ctx, 50*time.Millisecond, func() bool {
		clocks, members := s.memberClocks()
		if len(clocks) <= members/2 { // cluster time has missed the outage, so only they know how long it was
			return false
		}
		timestamp := s.clusterTime.Now()
		current := int64(timestamp) + s.Machine.Stats().WallOffset
		wall := clustertime.MajorityTime(current, clustertime.WithoutUnset(clocks), members)
		_, _, err := s.Replica.Apply(ctx, fsm.EncodeGap(timestamp, wall))
		return err == nil
	})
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
