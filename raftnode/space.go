package raftnode

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// A node whose disk fills up stops writing before a write fails, because a failed write is fatal:
//
//  1. If less than reservedSpace is free, it hands over the groups it leads. It rejects takes for shards that
//     no other node can lead.
//  2. If less than half of that is free, it also accepts no entries from other leaders. It still
//     votes, which needs little space.
//
// It checks the disk every second, and goes back to normal as soon as there is space.

// reservedSpace returns how much of a disk's space must stay free, in bytes.
func reservedSpace(total uint64) uint64 { return min(total/10, 512<<20) }

// diskSpace is how much space this node's disk has left.
type diskSpace struct {
	low  atomic.Pointer[string] // a warning for operators; nil if there is enough space
	full atomic.Bool            // less than half of reservedSpace is free

	free, size atomic.Uint64 // bytes
}

// warning returns "" unless space is low.
func (s *diskSpace) warning() string {
	if w := s.low.Load(); w != nil {
		return *w
	}
	return ""
}

// checkSpace finds out how much space is left, and acts on it.
func (n *Node) checkSpace(ctx context.Context) {
	free, total, err := n.disk.Space()
	if err != nil {
		n.logger.Warn("can't determine how full the disk is", "error", err)
		return
	}
	n.space.free.Store(free)
	n.space.size.Store(total)
	need, wasLow := reservedSpace(total), n.DiskLow()
	n.space.full.Store(free < need/2)
	if free >= need {
		n.space.low.Store(nil)
		if wasLow {
			n.logger.Info("the disk has enough space again")
		}
	} else {
		warning := fmt.Sprintf("its disk has only %d MiB left. Free at least %d MiB", free>>20, (need-free)>>20+1)
		n.space.low.Store(&warning)
		if !wasLow {
			n.logger.Error("the disk is almost full; until there is space, this node will hand over its shards or reject takes",
				"free_mib", free>>20, "needed_mib", need>>20)
			n.startHandover(ctx)
		}
	}
	for _, s := range n.groups().shards {
		s.SetDiskFull(free < need)
	}
}

// startHandover hands over this node's groups in the background. It waits for at most a second, because
// takes keep filling the disk meanwhile. The balancing task retries handovers that fail.
func (n *Node) startHandover(ctx context.Context) {
	wait, done := context.WithTimeout(ctx, time.Second)
	n.tasks.Go(func() {
		defer done()
		n.peers.AskAll(ctx) // so that no peer transfers leadership to this node
		n.groups().giveUpLeaderships(ctx)
	})
	<-wait.Done()
}

// DiskLow reports whether the disk is almost full.
func (n *Node) DiskLow() bool { return n.space.low.Load() != nil }

// mustNotLead reports whether this node should lead nothing.
func (n *Node) mustNotLead() bool { return n.draining.Load() > 0 || n.DiskLow() }
