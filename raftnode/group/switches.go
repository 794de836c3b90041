package group

import (
	"context"
	"math"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// CatalogChanged tells the shards that this node has applied a change of the catalog. It doesn't block.
func (gs *Groups) CatalogChanged() {
	for _, s := range gs.Shards() {
		signal(s.catalogChanged)
		signal(s.splitsChanged)
	}
}

// switchInput is what decides which buckets must switch to other limits.
type switchInput struct {
	catalog   *catalogfsm.View
	format    uint8
	restoreID uint64
}

// editsSince returns what has changed since an earlier input, or nil if anything may have.
func (in switchInput) editsSince(old switchInput) []policy.Edit {
	if in.format != old.format || in.restoreID != old.restoreID {
		return nil
	}
	return in.catalog.EditsSince(old.catalog)
}

// switchBuckets makes edits take effect on idle buckets, until ctx ends; see [fsm.Machine.Switches]. It runs on the
// leader.
func (s *Shard) switchBuckets(ctx context.Context) {
	var done switchInput
	retry := time.Tick(settingsEvery) // also notices a catalog that came in a snapshot
	for ctx.Err() == nil {
		usable, stats := s.catalogUsable(), s.Machine.Stats()
		if next := (switchInput{s.catalogView(), stats.Format, stats.LastRestoreID}); usable && next != done {
			searched, err := s.proposeSwitches(ctx, next.catalog, next.editsSince(done))
			if err == nil {
				done = next
			}
			// However often policies change, the search gets at most a fifth of a processor.
			select {
			case <-ctx.Done():
			case <-time.After(4 * searched):
			}
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-s.catalogChanged:
		}
	}
}

// proposeSwitches switches buckets one batch at a time, so that takes go in between. It returns how long it has
// searched for them.
func (s *Shard) proposeSwitches(ctx context.Context, catalog *catalogfsm.View,
	edits []policy.Edit) (searched time.Duration, err error) {
	start := time.Now()
	for batch, sets := range s.Machine.Switches(catalog.LimitSet, edits) {
		searched += time.Since(start)
		if err := s.propose(ctx, batch, sets); err != nil {
			return searched, err
		}
		start = time.Now()
	}
	return searched + time.Since(start), nil
}

// propose queues a batch of the leader's own, and waits until it is applied.
func (s *Shard) propose(ctx context.Context, batch *wire.Batch, sets []*policy.Set) error {
	p := &ownProposal{batch, sets, make(chan error, 1)}
	s.coalescer.Submit(p)
	select {
	case err := <-p.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ownProposal is a [coalescer.Proposal] whose reply nobody reads.
type ownProposal struct {
	batch *wire.Batch
	sets  []*policy.Set
	done  chan error
}

func (p *ownProposal) Batch() *wire.Batch       { return p.batch }
func (p *ownProposal) Sets() []*policy.Set      { return p.sets }
func (p *ownProposal) SlotMapVersion() uint64   { return math.MaxUint64 } // the log may refuse its keys
func (p *ownProposal) Claim() bool              { return true }
func (p *ownProposal) Done(_ []byte, err error) { p.done <- err }
