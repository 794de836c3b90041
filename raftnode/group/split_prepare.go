package group

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Between the commit of a split and its fork, each replica of the parent divides its tables in small steps, so that takes
// don't wait for that in the fork. A replica that hasn't finished does the rest there.

const (
	// minPreparationPause is the shortest time between two steps.
	minPreparationPause = time.Millisecond
	// maxWaitForFollowers is how long a prepared leader waits for followers that are still preparing. A slow follower
	// delays the new shard's election, but it must not hold up the split.
	maxWaitForFollowers = 2 * time.Second
	preparationPoll     = 20 * time.Millisecond
)

// nextFork returns the fork for the catalog's first split, without its founders.
func nextFork(view *catalogfsm.View) fsm.Fork {
	split := view.Splits[0]
	return fsm.Fork{
		Version: view.SlotMapVersion() + 1, Child: split.Child, From: split.From, To: split.To,
		MemoryLimit: view.MemoryLimit(split.Child),
	}
}

// startPreparation starts a round if this node has the parent of a committed split. Repeated rounds keep up with new
// keys, and start over after a replica has installed a snapshot.
func (gs *Groups) startPreparation(ctx context.Context) {
	view := gs.cfg.CatalogMachine.View()
	if !view.SplitCommitted() {
		return
	}
	if parent := gs.Shard(view.Splits[0].Parent); parent != nil {
		gs.tasks.Go(func() { parent.prepareFork(ctx, nextFork(view)) })
	}
}

// prepareFork does one round of [fsm.Machine.PrepareFork], and leaves takes at least half of the time. It returns false
// if another round is running or ctx has ended.
func (s *Shard) prepareFork(ctx context.Context, f fsm.Fork) bool {
	if s.preparesFork.Swap(true) {
		return false
	}
	defer s.preparesFork.Store(false)
	for start := time.Now(); !s.Machine.PrepareFork(f); start = time.Now() {
		if backoff.Sleep(ctx, max(time.Since(start), minPreparationPause)) != nil {
			return false
		}
	}
	return true
}

// awaitPreparation waits until the leader is prepared for a fork, and then briefly for its followers.
func (s *Shard) awaitPreparation(ctx context.Context, f fsm.Fork) error {
	if err := poll.Until(ctx, preparationPoll, func() bool { return s.prepareFork(ctx, f) }); err != nil {
		return err
	}
	briefly, cancel := context.WithTimeout(ctx, maxWaitForFollowers)
	defer cancel()
	isPreparing := func(m member.Member) bool {
		if _, responds := s.peers.Status(m.ID); !responds || m.ID == s.self {
			return false
		}
		status, _ := s.peers.Ask(briefly, m) // without a response, there is nothing to wait for
		r, _ := status.Replica(s.ID)
		return r.PreparesFork
	}
	_ = poll.Until(briefly, preparationPoll, func() bool { return !slices.ContainsFunc(s.Members(), isPreparing) })
	return ctx.Err()
}
