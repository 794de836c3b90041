package delivery

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// Proposal is a batch that waits for a log entry of one shard.
//
// The log calls Claim right before it puts the batch into an entry or rejects it. If Claim returns true, the
// log must call Done once.
type Proposal struct {
	batch   *wire.Batch
	sets    []*policy.Set
	version uint64
	claimed atomic.Bool      // by the log, or by a caller that gives up
	doubt   membucket.LostOp // of a rider with soft takes; it is set before the claim

	// Done sets these before it signals.
	reply []byte
	err   error

	done chan struct{} // capacity 1, so Done never blocks
}

func newProposal(part *Part) *Proposal {
	return &Proposal{batch: part.Batch, sets: part.Sets, version: part.SlotMapVersion, done: make(chan struct{}, 1)}
}

// Batch returns the operations; their PolicyIndex fields are indexes into Sets.
func (p *Proposal) Batch() *wire.Batch { return p.batch }

// Sets returns the limits, one set for each of Batch().Policies.
func (p *Proposal) Sets() []*policy.Set { return p.sets }

// SlotMapVersion returns the version of the slot map by which the shard was chosen.
func (p *Proposal) SlotMapVersion() uint64 { return p.version }

// Claim reports whether the log may put the batch into an entry. If it returns false, the
// caller has given up.
func (p *Proposal) Claim() bool { return !p.claimed.Swap(true) }

// Done delivers the answer.
func (p *Proposal) Done(reply []byte, err error) {
	p.reply, p.err = reply, err
	p.done <- struct{}{}
}

// await returns the answer. If ctx or nextLeader ends before the proposal is claimed, await takes it back. nextLeader
// may be nil.
func (p *Proposal) await(ctx, nextLeader context.Context, shard uint32) (_ []byte, problem *api.Problem) {
	select {
	case <-p.done:
	case <-ctx.Done():
		problem = p.giveUp(shard, false)
	case <-cmp.Or(nextLeader, context.Background()).Done():
		problem = p.giveUp(shard, true)
	}
	switch {
	case problem != nil:
		return nil, problem
	case p.err != nil:
		return nil, problemFromShard(p.err)
	}
	return p.reply, nil
}

// giveUp returns the problem of a proposal whose caller stops waiting, or nil if the answer came at the last moment.
func (p *Proposal) giveUp(shard uint32, hasNewLeader bool) *api.Problem {
	wasQueued := p.Claim()
	switch {
	case wasQueued && hasNewLeader:
		return api.NewProblem(api.NotLeader, "shard %d has a new leader", shard)
	case wasQueued:
		return TryLater(api.Overloaded, "the deadline passed while the batch was waiting for shard %d", shard)
	case len(p.done) > 0:
		<-p.done
		return nil
	case hasNewLeader:
		return api.NewProblem(api.OutcomeUnknown, "shard %d got a new leader while it was committing the batch", shard)
	}
	return api.NewProblem(api.OutcomeUnknown, "the deadline passed while shard %d was committing the batch", shard)
}
