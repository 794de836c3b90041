package group

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// CatalogChanged tells the shards that this node has applied a change of the catalog. It doesn't block.
func (gs *Groups) CatalogChanged() {
	if gs.cfg.CatalogMachine.View().SplitCommitted() {
		signal(gs.wake)
	}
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

const (
	// smallEdit is how many batches of an edit's switches go out at full speed.
	smallEdit = 8
	// pauseRatio is the pause after each further batch, as a multiple of its time, until no take has come for quietAfter.
	pauseRatio = 1.8
	quietAfter = time.Second
	// searchRatio keeps the search for buckets at a fifth of a CPU, however often policies change.
	searchRatio = 5
)

// switchBuckets makes edits take effect on idle buckets, until ctx ends; see [fsm.Machine.Switches]. It runs on the
// leader.
func (s *Shard) switchBuckets(ctx context.Context) {
	var done switchInput
	retry := time.Tick(settingsEvery) // also notices a catalog that came in a snapshot
	for ctx.Err() == nil {
		if next, isNew := s.inputAfter(done); isNew {
			large := largeEdit{shard: s, edits: next.editsSince(done), seen: next, submitted: s.groups.submitted.Load()}
			restUntil, err := s.proposeSwitches(ctx, done, next, large.giveWay)
			if err == nil {
				done = next
			}
			_ = backoff.Sleep(ctx, time.Until(restUntil))
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-s.catalogChanged:
		}
	}
}

func (s *Shard) inputAfter(old switchInput) (next switchInput, isNew bool) {
	usable, stats := s.catalogUsable(), s.Machine.Stats()
	next = switchInput{s.catalogView(), stats.Format, stats.LastRestoreID}
	return next, usable && next != old
}

// proposeSwitches switches buckets one batch at a time, so that takes go in between. Beyond a small edit, it calls
// giveWay with the time of each batch, or stops if that is nil. It returns when the next search may begin.
func (s *Shard) proposeSwitches(ctx context.Context, from, to switchInput,
	giveWay func(context.Context, time.Duration) error) (restUntil time.Time, err error) {
	start, batches := time.Now(), 0
	restUntil = start
	for batch, sets := range s.Machine.Switches(to.catalog.LimitSet, to.editsSince(from)) {
		restUntil = restUntil.Add(searchRatio * time.Since(start))
		if err := s.propose(ctx, batch, sets); err != nil {
			return restUntil, err
		}
		if batches++; batches >= smallEdit {
			if giveWay == nil {
				return restUntil, nil
			}
			if err := giveWay(ctx, time.Since(start)); err != nil {
				return restUntil, err
			}
		}
		start = time.Now()
	}
	return restUntil.Add(searchRatio * time.Since(start)), nil
}

// largeEdit lets takes and later edits pass.
type largeEdit struct {
	shard *Shard
	edits []policy.Edit // its own

	submitted uint64    // see [Groups.submitted]
	takeAt    time.Time // when that was last seen to grow

	seen      switchInput // the edits up to here have had their first batches
	restUntil time.Time
}

// errOutdated makes a large edit start over, or it would go on spreading limits that have been corrected.
var errOutdated = errors.New("the policy has been edited again")

func (e *largeEdit) isOutdatedBy(later policy.Edit) bool {
	isAlone := len(e.edits) == 1 // or one policy that keeps changing would hold up the others
	return isAlone && later.Keys == nil && later.Policy == e.edits[0].Policy
}

// giveWay runs between two batches. Edits that pass are repeated afterwards, because the large one has older limits, and
// may yet switch a bucket that needed no switch from them.
func (e *largeEdit) giveWay(ctx context.Context, took time.Duration) error {
	if next, isNew := e.shard.inputAfter(e.seen); isNew && time.Now().After(e.restUntil) {
		if slices.ContainsFunc(next.editsSince(e.seen), e.isOutdatedBy) {
			return errOutdated
		}
		e.restUntil, _ = e.shard.proposeSwitches(ctx, e.seen, next, nil)
		e.seen = next
	}
	if n := e.shard.groups.submitted.Load(); n != e.submitted {
		e.submitted, e.takeAt = n, time.Now()
	}
	if time.Since(e.takeAt) < quietAfter {
		return backoff.Sleep(ctx, time.Duration(pauseRatio*float64(took)))
	}
	return nil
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
func (p *ownProposal) SlotMapVersion() uint64   { return math.MaxUint64 } // the log may reject its keys
func (p *ownProposal) Claim() bool              { return true }
func (p *ownProposal) Done(_ []byte, err error) { p.done <- err }
