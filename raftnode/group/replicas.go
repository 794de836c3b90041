package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// This file opens and drops shards while the node runs. node.json decides: a shard's files are complete before it is
// listed there, and are deleted after it no longer is.

const (
	// placeEvery is how often nodes and leaders compare what they have with the catalog's placement.
	placeEvery = 500 * time.Millisecond
	// maxArriving is how many shards a node copies at a time, because each uses up to 16 MiB/s.
	maxArriving = 3
)

// Run keeps this node's replicas in step with the catalog until ctx ends. It must return before [Groups.Close].
func (gs *Groups) Run(ctx context.Context) {
	defer gs.tasks.Wait()
	for _, g := range gs.All() {
		gs.startTasks(ctx, g)
		if len(g.Replica.Voters()) == 1 { // the only voter has no leader to wait for
			gs.tasks.Go(func() { g.Replica.Campaign(ctx, replica.Timeout) })
		}
	}
	for id := uint32(1); id <= api.MaxShards; id++ {
		if gs.Shard(id) == nil {
			gs.deleteFiles(id) // in case of a crash while it was created or dropped
		}
	}
	for tick := time.Tick(placeEvery); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case s := <-gs.released:
			gs.drop(s)
		case <-gs.wake:
		case <-tick:
		}
		gs.openChildren(ctx)
		gs.startPreparation(ctx)
		gs.prepareChild()
		gs.openWanted(ctx)
	}
}

// signal wakes the receiver of a channel with capacity 1, without waiting.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// startTasks starts the work that a replica does for itself.
func (gs *Groups) startTasks(ctx context.Context, g *Group) {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { g.Repair(ctx) })
	tasks.Go(func() { g.RegainVote(ctx) })
	if s := gs.Shard(g.ID); s != nil {
		tasks.Go(func() { poll.Every(ctx, 2*placeEvery, func(ctx context.Context) { gs.askForRelease(ctx, s) }) })
	}
	g.stopTasks = func() { cancel(); tasks.Wait() }
	gs.tasks.Go(tasks.Wait)
}

// isWanted reports whether this node should be a voter of the group. A new shard is wanted until the catalog has it.
func (g *Group) isWanted() bool {
	view := g.catalogView()
	return !view.IsPlaced() || int(g.ID) > view.Shards() || view.Holds(string(g.self), g.ID)
}

// IsHeld reports whether this node's replica is in place, rather than arriving or about to be dropped. Only then is it
// sure to get the leader's entries.
func (s *Shard) IsHeld() bool { return s.isWanted() && s.IsVoter() }

// IsVoter reports whether this node's replica has a vote.
func (s *Shard) IsVoter() bool { return s.Replica.IsVoter(s.self) }

// IsLeaving reports whether this node's replica is about to be dropped, and may no longer get entries.
func (s *Shard) IsLeaving() bool { return !s.isWanted() && !s.Serving() }

// openWanted opens empty replicas of the shards that this node should hold. Their leaders then fill them.
func (gs *Groups) openWanted(ctx context.Context) {
	if !gs.catalogCurrent() || gs.cfg.DiskFull() {
		return
	}
	view, self, node := gs.cfg.CatalogMachine.View(), gs.cfg.Self.ID, gs.cfg.NodeFile.Get()
	for id := uint32(1); int(id) <= view.Shards() && ctx.Err() == nil; id++ {
		if gs.Shard(id) != nil || gs.children[id].Load() != nil {
			continue
		}
		missedFork := !slices.Contains(node.Dropped, id) && slices.Contains(gs.membership(id).Voters, self)
		if missedFork || view.Holds(string(self), id) && (!view.IsPlaced() || gs.countArriving() < maxArriving) {
			if _, err := gs.add(ctx, id, nil); err != nil {
				gs.cfg.Logger.Warn("could not create a replica; trying again", "shard", id, "error", err)
			}
		}
	}
}

func (gs *Groups) countArriving() (n int) {
	for _, s := range gs.Shards() {
		if s.isWanted() && !s.IsHeld() && s.findLeader() != "" {
			n++
		}
	}
	return n
}

// add creates and starts this node's replica of a shard. It is empty if c is nil.
func (gs *Groups) add(ctx context.Context, id uint32, c *child) (*Shard, error) {
	if err := gs.createFiles(id, c); err != nil {
		return nil, err
	}
	g, machine, err := gs.openGroup(id, c)
	if err != nil { // node.json has the shard, so the next start opens or repairs it
		gs.cfg.OnFatal(fmt.Errorf("%s: %w", gs.cfg.DataDir, err))
		<-ctx.Done()
		return nil, err
	}
	g.added = true
	open := gs.open.Load()
	s := startShard(g, machine, open.catalog)
	gs.open.Store(open.with(id, s))
	gs.startTasks(ctx, g)
	g.logger.Info("this node has a new replica")
	return s, nil
}

func (gs *Groups) createFiles(id uint32, c *child) error {
	defer delete(gs.prepared, id)
	if c != nil {
		if err := gs.prepareLog(id, c.seed.Term); err != nil {
			return err
		}
		return gs.cfg.NodeFile.AddGroup(id, &c.Fork)
	}
	if err := gs.cfg.Disk.Delete(id); err != nil {
		return err
	}
	if log, err := gs.cfg.Disk.OpenLog(id, true); err != nil {
		return err
	} else if err := log.Close(); err != nil {
		return err
	}
	return gs.cfg.NodeFile.AddGroup(id, nil)
}

// askForRelease passes a shard to [Groups.Run] if neither the catalog nor its leader needs this node's replica.
func (gs *Groups) askForRelease(ctx context.Context, s *Shard) {
	if !gs.catalogCurrent() || s.isWanted() || s.keepsLog() {
		return
	}
	callCtx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	if released, err := onLeader(callCtx, s.Group, rpc.MethodRelease, s.self, s.releaseAsLeader); err == nil && released {
		select {
		case gs.released <- s:
		case <-ctx.Done():
		}
	}
}

// releaseAsLeader reports whether a majority has it on disk that a node is not a member.
func (g *Group) releaseAsLeader(ctx context.Context, id member.ID) (released bool, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	if g.Replica.IsMember(id) {
		return false, nil
	}
	err = g.Replica.Barrier(ctx)
	return err == nil && !g.Replica.IsMember(id), err
}

// drop closes and deletes a replica that its leader has released.
func (gs *Groups) drop(s *Shard) {
	if s.isWanted() || s.keepsLog() {
		return
	}
	if err := gs.cfg.NodeFile.DropGroup(s.ID); err != nil {
		s.logger.Warn("could not drop a replica; trying again", "error", err)
		return
	}
	gs.open.Store(gs.open.Load().with(s.ID, nil))
	s.stopTasks()
	_ = s.Replica.Close() // its files no longer matter
	s.coalescer.Close()
	gs.freeSpace(s.ID)
	s.logger.Info("the shard has moved to other nodes, so this node has deleted its replica")
}

// freeSpace deletes a shard's files, and notes how much space that has freed.
func (gs *Groups) freeSpace(id uint32) {
	before, _, err := gs.cfg.Disk.Space()
	gs.deleteFiles(id)
	if after, _, errAfter := gs.cfg.Disk.Space(); err == nil && errAfter == nil && after > before {
		gs.freed.Add(after - before)
	}
}

// TakeFreedBytes returns how much disk space dropped replicas have freed since the last call.
func (gs *Groups) TakeFreedBytes() uint64 { return gs.freed.Swap(0) }

func (gs *Groups) deleteFiles(id uint32) {
	if err := errors.Join(gs.cfg.Disk.Delete(id), gs.cfg.NodeFile.SetRepairState(id, nil)); err != nil {
		gs.cfg.Logger.Warn("could not delete the files of a shard that has moved; the next start tries again",
			"shard", id, "error", err)
	}
}
