package raftnode

import (
	"context"
	"runtime"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/peers"
)

// busyCPUTime returns how much CPU time in a tick shows that a process is busy, and not starved: a sixth of its
// CPUs, but at least a third of one.
func busyCPUTime() time.Duration {
	return peers.SpeedTick * time.Duration(max(2, runtime.GOMAXPROCS(0))) / 6
}

// watchSpeed compares this node's speed with that of its peers, until ctx ends.
func (n *Node) watchSpeed(ctx context.Context) {
	used := n.cfg.CPUTime()
	poll.Every(ctx, peers.SpeedTick, func(context.Context) {
		before, wasSlow := used, n.peers.Speed().Slow != ""
		used = n.cfg.CPUTime()
		n.peers.JudgeSpeed(n.groups.TakeFastestWrite(), used-before >= busyCPUTime())
		if warning := n.speedWarning(); warning != "" && !wasSlow {
			n.logger.Warn("this node is slow: " + warning)
		}
	})
}

// speedWarning returns "" unless this node counts as much slower than its peers.
func (n *Node) speedWarning() string {
	part := n.peers.Speed().Slow
	if part == "" {
		return ""
	}
	return "its " + part + " has been much slower than that of the other nodes, so they lead its shards for now; " +
		"see RlstoreDiskSlow in docs/runbooks.md"
}

// LeastCommitTime is [peers.Tracker.LeastCommitTime].
func (n *Node) LeastCommitTime() time.Duration { return n.peers.LeastCommitTime() }
