package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/cluster/diskspace"
	"github.com/rlstore/rlstore/raftnode/group"
)

// A node whose disk fills up stops writing before a write fails, because a failed write is fatal:
//
//  1. If less than a reserve is free, it transfers leadership of the groups it leads. It rejects takes for shards that
//     no other node can lead. With a replication factor, its replicas move to nodes with room.
//  2. If less than half of that is free, it also accepts no entries from other leaders. It still
//     votes, which needs little space. A leader that needs it for a majority rejects takes.
//
// It checks the disk every second, and goes back to normal as soon as there is space. Only its replicas come back
// later: moving them has freed space, so they would go back and forth.

// diskSpace is the state of this node's disk. It is checked in the background, so that a stuck disk can't block a
// status request.
type diskSpace struct {
	free, size      uint64 // in bytes
	hasDamagedFiles bool
	// These are the bytes of snapshots that wait for space: the largest of this node's own, and all from leaders.
	forSnapshot, forCopies uint64
	// wanted is how much must be free before replicas come back: twice the reserve, and what has been freed by dropping
	// them. It is 0 if the disk has had that much since it was last low.
	wanted uint64
	freed  uint64 // by dropping replicas, since wanted was last 0
}

// spaceAtStart returns the state before the first check. freed is that of the last process.
func spaceAtStart(freed uint64) *diskSpace { return &diskSpace{wanted: freed, freed: freed} }

// next returns the state after a check. freed is what dropping replicas has freed since the last one.
func (s *diskSpace) next(free, size, freed, forCopies uint64) *diskSpace {
	next := &diskSpace{free: free, size: size, forCopies: forCopies}
	wanted := max(s.wanted, 2*next.minFree()+s.freed+freed+forCopies)
	if next.isLow() || s.isCramped() && free < wanted {
		next.wanted, next.freed = wanted, s.freed+freed
	}
	return next
}

func (s *diskSpace) host() api.Host {
	return api.Host{DiskFree: s.free, DiskSize: s.size, DiskNeeded: s.forCopies}
}

func (s *diskSpace) isCramped() bool { return s.wanted > 0 }

// minFree returns how much space must stay free.
func (s *diskSpace) minFree() uint64 { return diskspace.Reserve(s.size) }
func (s *diskSpace) isLow() bool     { return !diskspace.CanStore(s.host()) }
func (s *diskSpace) isFull() bool    { return diskspace.Full(s.free, s.size) }

// warning returns "" unless space is low.
func (s *diskSpace) warning() string {
	if !s.isLow() {
		return ""
	}
	return s.advice()
}

// problem is like warning, but includes a snapshot that doesn't fit. The node still serves then.
func (s *diskSpace) problem() string {
	if s.forSnapshot > 0 && !diskspace.FitsSnapshot(s.free, s.size, s.forSnapshot) {
		return "its log keeps growing, because a snapshot doesn't fit: " + s.advice()
	}
	return s.warning()
}

func (s *diskSpace) advice() string {
	missing := diskspace.Missing(s.free, s.size, s.forSnapshot+s.forCopies)
	return fmt.Sprintf("its disk has only %d MiB left. Free at least %d MiB", s.free>>20, missing>>20+1)
}

// checkSpace finds out how much space is left, and acts on it.
func (n *Node) checkSpace(ctx context.Context) {
	free, size, err := n.disk.Space()
	if err == nil && diskspace.Low(free, size) {
		n.disk.DeleteOldSnapshots()
		free, size, err = n.disk.Space()
	}
	if err != nil {
		n.logger.Warn("can't determine how full the disk is", "error", err)
		return
	}
	var forSnapshot, forCopies uint64
	for _, g := range n.groups.All() {
		own, leaders := g.Replica.SpaceNeeded()
		forSnapshot = max(forSnapshot, own)
		forCopies += leaders
	}
	space := n.space.Load().next(free, size, n.groups.TakeFreedBytes(), forCopies)
	space.forSnapshot = forSnapshot
	space.hasDamagedFiles = n.disk.HasDamagedFiles()
	switch wasLow := n.space.Swap(space).isLow(); {
	case wasLow && !space.isLow():
		n.logger.Info("the disk has enough space again")
	case !wasLow && space.isLow():
		n.logger.Error("the disk is almost full; "+
			"until there is space, this node will transfer leadership of its shards or reject takes",
			"free_mib", free>>20, "needed_mib", (space.minFree()+forCopies)>>20)
		n.startLeadershipTransfer(ctx)
	}
	for _, s := range n.groups.Shards() {
		// If this node is elected although another can lead, it transfers leadership at once, and the reserve lasts
		// until then.
		s.SetDiskLow(space.isFull() || space.isLow() && len(s.Successors()) == 0 || n.peerDisksFull(s))
	}
}

// peerDisksFull reports whether this node could not commit an entry in s, because the other disks are full.
func (n *Node) peerDisksFull(s *group.Shard) bool {
	var up []api.Host
	voters := s.Replica.Voters()
	for _, id := range voters {
		if peer, ok := n.peers.Status(id); ok || id == n.self.ID { // this node has no status, so it counts as not full
			up = append(up, peer.Host)
		}
	}
	return diskspace.TooManyFull(len(voters), up)
}

// startLeadershipTransfer starts to transfer leadership of this node's groups. It waits for them for at most a
// second, because takes keep filling the disk meanwhile. yieldToFitter retries transfers that fail.
func (n *Node) startLeadershipTransfer(ctx context.Context) {
	wait, done := context.WithTimeout(ctx, time.Second)
	n.tasks.Go(func() {
		defer done()
		n.peers.AskAll(ctx) // so that no peer transfers leadership to this node
		n.groups.TryTransferLeadership(ctx)
	})
	<-wait.Done()
}

// DiskLow reports whether the disk is almost full.
func (n *Node) DiskLow() bool { return n.space.Load().isLow() }

// diskCramped reports whether replicas should stay away from this node.
func (n *Node) diskCramped() bool { return n.space.Load().isCramped() }

// diskFull reports whether the node must not accept any more entries.
func (n *Node) diskFull() bool { return n.space.Load().isFull() }
