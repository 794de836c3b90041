package group

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// This file turns the child of a fork into a replica. The child serves from memory before it has a snapshot. Until
// then, node.json says where the fork is, and the parent keeps its log.

// child is a shard that a fork has created.
type child struct {
	disk.Fork
	seed        replica.Seed
	machine     *fsm.Machine
	clusterTime *clustertime.Timekeeper
}

// childOf returns the child that an entry has created, or nil.
func (gs *Groups) childOf(parent uint32, l *raft.Log, result any) *child {
	applied, _ := result.(*fsm.Applied)
	if applied == nil || applied.Forked == nil {
		return nil
	}
	f := applied.Forked
	c := &child{
		Fork:    disk.Fork{Parent: parent, Index: l.Index, Child: f.Child},
		seed:    replica.Seed{Group: f.Child, Index: l.Index, Term: l.Term, State: f.Machine.Capture()},
		machine: f.Machine, clusterTime: clustertime.NewTimekeeper(gs.cfg.SteadyClock),
	}
	for _, founder := range f.Founders {
		id, addr, _ := strings.Cut(founder, " ")
		c.seed.Voters = append(c.seed.Voters, member.Member{ID: member.ID(id), Raft: addr})
	}
	return c
}

// onApply runs after a group has applied a command. It passes a child to [Groups.Run], so that the parent can go on.
func (gs *Groups) onApply(id uint32, l *raft.Log, result any) {
	gs.cfg.OnApply(id, l, result)
	isSelf := func(m member.Member) bool { return m.ID == gs.cfg.Self.ID }
	if c := gs.childOf(id, l, result); c != nil && slices.ContainsFunc(c.seed.Voters, isSelf) {
		gs.children[c.Child].CompareAndSwap(nil, c)
		signal(gs.wake)
	}
}

// keepsLog reports whether the group's files must stay as they are for the sake of a fork.
func (g *Group) keepsLog() bool {
	for i := range g.groups.children { // first, because a child goes from here to node.json
		if c := g.groups.children[i].Load(); c != nil && c.Parent == g.ID {
			return true
		}
	}
	concerns := func(f disk.Fork) bool { return f.Parent == g.ID || f.Child == g.ID }
	return slices.ContainsFunc(g.cfg.NodeFile.Get().Forks, concerns) || g.isForking()
}

// prepareChild creates the files for the next fork, so that the keys that move don't wait for those syncs. node.json
// doesn't list them yet, so a start deletes them.
func (gs *Groups) prepareChild() {
	view := gs.cfg.CatalogMachine.View()
	for id := range gs.prepared {
		if int(id) <= view.Shards() { // the split is over, and this node was no founder, or lags
			delete(gs.prepared, id)
			gs.deleteFiles(id)
		}
	}
	if !view.SplitCommitted() || !gs.catalogCurrent() || gs.cfg.DiskFull() {
		return
	}
	parent, id := gs.Shard(view.Splits[0].Parent), view.Splits[0].Child
	if parent != nil && parent.IsVoter() && !parent.isForking() && gs.Shard(id) == nil {
		_ = gs.prepareLog(id, parent.Replica.Term()) // the fork tries again
	}
}

func (gs *Groups) prepareLog(child uint32, term uint64) error {
	if gs.prepared[child] == term {
		return nil
	}
	delete(gs.prepared, child)
	if err := gs.cfg.Disk.Delete(child); err != nil {
		return err
	}
	seed := replica.Seed{Group: child, Term: term}
	if _, err := seed.CreateFiles(gs.cfg.Disk); err != nil {
		return err
	}
	gs.prepared[child] = term
	return nil
}

// openChildren starts the shards that forks have created, unless the log has only repeated an old one.
func (gs *Groups) openChildren(ctx context.Context) {
	for id := range uint32(len(gs.children)) {
		c := gs.children[id].Load()
		if c == nil || ctx.Err() != nil {
			continue
		}
		if gs.Shard(id) == nil && !slices.Contains(gs.cfg.NodeFile.Get().Dropped, id) {
			s, err := gs.add(ctx, id, c)
			if err != nil {
				gs.cfg.Logger.Warn("could not store a new shard; trying again", "shard", id, "error", err)
				continue
			}
			if parent := gs.Shard(c.Parent); parent != nil && parent.Replica.IsLeader() {
				gs.tasks.Go(func() { s.campaign(ctx) })
			}
			gs.tasks.Go(func() { s.writeSeed(ctx, c) })
		}
		gs.children[id].Store(nil)
	}
}

// writeSeed writes a child's first snapshot. It lets the election go first, because takes wait for that.
func (s *Shard) writeSeed(ctx context.Context, c *child) {
	defer c.seed.State.Release()
	poll.Within(ctx, s.cfg.ElectionTimeout, 50*time.Millisecond, func() bool { return !s.isForking() })
	_ = poll.Until(ctx, time.Second, func() bool {
		if s.cfg.DiskFull() {
			return false
		}
		err := s.Replica.WriteSeed()
		if err == nil {
			err = s.cfg.NodeFile.ForgetFork(s.ID)
		}
		if err != nil {
			s.logger.Warn("could not write the first snapshot of a new shard; trying again", "error", err)
		}
		return err == nil
	})
}

// repeatForks writes the first snapshots that a crash has prevented. No group may be open.
func (gs *Groups) repeatForks() error {
	for _, f := range gs.cfg.NodeFile.Get().Forks {
		err := gs.repeatFork(f)
		if errors.Is(err, disk.ErrDamaged) {
			err = gs.setAside(f.Child, err)
		}
		if err == nil {
			err = gs.cfg.NodeFile.ForgetFork(f.Child)
		}
		if err != nil {
			return fmt.Errorf("finish the split of shard %d: %w", f.Parent, err)
		}
	}
	return nil
}

func (gs *Groups) repeatFork(f disk.Fork) error {
	snaps, err := gs.cfg.Disk.OpenSnapshots(f.Child, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	if list, err := snaps.List(); err != nil || len(list) > 0 {
		return err
	}
	parent := fsm.New(f.Parent, fsm.Options{CallerMemory: gs.cfg.CallerMemory})
	entry, result, err := replica.Replay(gs.cfg.Disk, f.Parent, replica.Adapt(parent), f.Index)
	if err != nil {
		return err
	}
	c := gs.childOf(f.Parent, &entry, result)
	if c == nil {
		return fmt.Errorf("%w: entry %d of shard %d is not a fork", disk.ErrDamaged, f.Index, f.Parent)
	}
	return c.seed.WriteSnapshot(snaps)
}

// campaign stands for election as soon as a majority has opened a new shard, instead of waiting for a timeout.
func (s *Shard) campaign(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	var opened atomic.Int32
	var asking sync.WaitGroup
	members := s.Members()
	for _, m := range members {
		asking.Go(func() {
			err := poll.Until(ctx, 10*time.Millisecond, func() bool {
				if m.ID == s.self {
					return true
				}
				status, _ := s.peers.Ask(ctx, m)
				_, ok := status.Replica(s.ID)
				return ok
			})
			if err == nil && int(opened.Add(1)) == len(members)/2+1 {
				if s.Replica.Leader() == "" {
					s.Replica.Campaign(ctx, replica.NewShard)
				}
				cancel()
			}
		})
	}
	asking.Wait()
}
