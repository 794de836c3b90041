package group

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/replica"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// purgeRequest names a policy, and a revision of the catalog that doesn't have it.
type purgeRequest struct {
	Policy   string `json:"policy"`
	Revision uint64 `json:"revision"`
}

// Purge deletes what a deleted policy has left in all shards. revision is one at which the catalog didn't have the
// policy. Purge outlasts elections until ctx ends. After an error, some shards may have done it.
func (gs *Groups) Purge(ctx context.Context, name string, revision uint64) error {
	for {
		var view *catalogfsm.View
		err := outlastElections(ctx, func() (err error) {
			view, err = gs.AwaitSplits(ctx)
			return err
		})
		if err != nil {
			return err
		}
		var all errgroup.Group
		for i := range uint32(view.Shards()) {
			all.Go(func() error { return gs.purge(ctx, i+1, purgeRequest{name, revision}) })
		}
		if err := all.Wait(); err != nil {
			return err
		}
		if err := outlastElections(ctx, func() error { return gs.CheckNoSplitSince(ctx, view) }); err != ErrSplitting {
			return err
		}
	}
}

// outlastElections repeats a step that is safe to repeat, until it succeeds, fails for good, meets a split, or ctx ends.
func outlastElections(ctx context.Context, step func() error) (err error) {
	ended := poll.Until(ctx, 20*time.Millisecond, func() bool {
		err = step()
		return err == nil || err == ErrSplitting || api.AsProblem(err).Outcome != api.Unknown && !api.AsProblem(err).Retryable
	})
	return cmp.Or(err, ended)
}

func (gs *Groups) purge(ctx context.Context, shard uint32, req purgeRequest) error {
	err := outlastElections(ctx, func() error {
		_, err := onLeaderOf(ctx, gs, shard, rpc.MethodPurge, req, gs.findShard, (*Shard).purgeAsLeader)
		return err
	})
	if s := gs.Shard(shard); err == nil && s != nil && s.IsHeld() {
		// So that this node no longer reports the memory. The purge is done even if its replica lags.
		_ = s.CatchUp(ctx)
	}
	return err
}

func (s *Shard) purgeAsLeader(ctx context.Context, req purgeRequest) (none struct{}, err error) {
	view := s.catalogView()
	finishingRestore := view.LastRestoreID != 0 && s.Machine.Stats().PendingRestoreID == view.LastRestoreID
	switch {
	case !s.Serving():
		return none, replica.NotLeader(s.ID)
	case view.Revision < req.Revision || finishingRestore: // it might still admit takes, or bring buckets back
		return none, api.NewProblem(api.NoLeader, "%s has not caught up with the catalog yet", s)
	case view.Policy(req.Policy) != nil:
		return none, catalogfsm.ErrCreatedAgain
	}
	if _, _, err := s.Replica.Apply(ctx, fsm.EncodePurge(s.clusterTime.Now(), req.Policy, req.Revision)); err != nil {
		return none, err
	}
	// Takes from before the deletion may have waited in the queue. A peek gives them time to arrive, and if they have
	// left something, the caller tries again.
	peek := new(wire.Batch)
	peek.Add(wire.Op{Kind: wire.Peek, Key: req.Policy})
	_ = s.propose(ctx, peek, []*policy.Set{policy.Unknown(req.Policy)})
	if s.Machine.PolicyMemory()[req.Policy] > 0 {
		return none, api.NewProblem(api.OutcomeUnknown, "%s still has buckets of policy %s", s, req.Policy)
	}
	return none, nil
}
