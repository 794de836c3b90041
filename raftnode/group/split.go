package group

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/diskspace"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/coalescer"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// This file has the steps of a split; see docs/decisions/0034.

// splitPause comes before each fork, so that takes that have waited for the last one get through.
const splitPause = 200 * time.Millisecond

// isForking reports whether the shard has taken part in a fork that this node's catalog has yet to publish.
func (g *Group) isForking() bool {
	return g.slotMapVersion != nil && g.slotMapVersion() > max(1, g.catalogView().SlotMapVersion())
}

// followSplits does the shard's part in the catalog's first split, until ctx ends. It runs on the leader.
func (s *Shard) followSplits(ctx context.Context) {
	for ctx.Err() == nil {
		var err error
		switch view := s.catalogView(); {
		case len(view.Splits) > 0 && view.Splits[0].Child == s.ID:
			err = s.publish(ctx)
		case len(view.Splits) > 0 && view.Splits[0].Parent == s.ID && !s.isForking():
			err = s.fork(ctx, view)
		}
		wait := settingsEvery // also notices a catalog that came in a snapshot
		if err != nil {
			s.logger.Debug("could not continue a split; trying again", "error", err)
			wait = splitPause
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		case <-s.splitsChanged:
		}
	}
}

// fork commits the entry that creates the child.
func (s *Shard) fork(ctx context.Context, view *catalogfsm.View) error {
	if err := backoff.Sleep(ctx, splitPause); err != nil {
		return err
	}
	unlock, err := s.lockMembers(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if s.Machine.Stats().PendingRestoreID != 0 {
		return errors.New("a restore has yet to end")
	}
	if len(s.cfg.NodeFile.Get().Forks) > 0 {
		return errors.New("the last new shard has no snapshot yet")
	}
	split, ready := view.Splits[0], 0
	voters := slices.DeleteFunc(s.Replica.Servers(), func(v replica.Server) bool { return !v.Voter })
	f := fsm.Fork{
		Version: view.SlotMapVersion() + 1, Child: split.Child, From: split.From, To: split.To,
		MemoryLimit: view.MemoryLimit(split.Child),
	}
	for _, v := range voters {
		if s.cfg.RemovalBegun(v.ID) {
			return errors.New("a removed node is still a voter")
		}
		f.Founders = append(f.Founders, string(v.ID)+" "+v.Raft)
		status, ok := s.peers.Status(v.ID)
		if v.ID == s.self && !s.cfg.DiskLow() || ok && !diskspace.Low(status.DiskFree, status.DiskSize) {
			ready++
		}
	}
	// The keys that leave are out of reach until a majority has the child and the catalog publishes it.
	if ready <= len(voters)/2 || !s.catalogCurrent() {
		return errors.New("too few nodes are up and have disk space")
	}
	start := time.Now()
	if err = s.Replica.ApplyAlone(ctx, func() []byte { return fsm.EncodeFork(s.clusterTime.Now(), f) }); err == nil {
		s.logger.Info("the shard has split", "new_shard", f.Child, "took", time.Since(start).Round(time.Millisecond))
	}
	return err
}

// admit refuses a proposal with a key that a fork has taken away since its caller chose the shard. The log would refuse
// that key alone, and the caller could no longer repeat the rest.
func (s *Shard) admit(p coalescer.Proposal) error {
	if version := s.slotMapVersion(); version <= 1 || version <= p.SlotMapVersion() {
		return nil
	}
	for _, op := range p.Batch().All() {
		var slot uint16
		if op.Kind.ActsOnHold() {
			slot = op.Hold.ID.Slot()
		} else {
			slot = p.Sets()[op.PolicyIndex].Slot(op.Key)
		}
		if !s.Machine.Owns(slot) {
			return api.NewProblem(api.NoLeader, "%s is being split, and the new shard is not serving yet", s)
		}
	}
	return nil
}

// publish adds this shard to the catalog's slot map.
func (s *Shard) publish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	catalog, err := s.groups.Catalog()
	if err == nil {
		_, err = catalog.Change(ctx, catalogfsm.Command{FinishSplit: &catalogfsm.FinishSplit{Child: s.ID}})
	}
	return err
}

// ErrSplitting is the error of work on all shards that a split has got in the way of.
var ErrSplitting = api.NewProblem(api.NoLeader, "shards are being split; try again when that is done")

// AwaitSplits returns a catalog without splits in progress, which has every change that was confirmed before the call.
func (gs *Groups) AwaitSplits(ctx context.Context) (view *catalogfsm.View, err error) {
	catalog, err := gs.Catalog()
	if err != nil {
		return nil, err
	}
	if err := catalog.CatchUp(ctx); err != nil {
		return nil, err
	}
	if !poll.Within(ctx, rpc.TimeWithin(ctx, time.Minute), 20*time.Millisecond, func() bool {
		view = gs.cfg.CatalogMachine.View()
		return len(view.Splits) == 0
	}) {
		return nil, ErrSplitting
	}
	return view, nil
}

// CheckNoSplitSince returns [ErrSplitting] if a key may have changed its shard since [Groups.AwaitSplits] returned view.
func (gs *Groups) CheckNoSplitSince(ctx context.Context, view *catalogfsm.View) error {
	catalog, err := gs.Catalog()
	if err == nil {
		err = catalog.CatchUp(ctx)
	}
	if now := gs.cfg.CatalogMachine.View(); len(now.Splits) > 0 || now.SlotMapVersion() != view.SlotMapVersion() {
		return ErrSplitting
	}
	return err
}
