package delivery

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/tracing"
)

// This file combines the small parts in a forwarding queue.

// combinedBytes is the size of the operations and limits at which a combined part is full. Only smaller parts are
// combined, so the result has fewer than [api.MaxBatch] operations: each needs at least four bytes.
const combinedBytes = 16 << 10

// rider is a small part that waits to be combined with others.
type rider struct {
	*Proposal
	ctx          context.Context
	hasSoftTakes bool
}

// canCombine reports whether the part is small, and would not affect the operations next to it. Refunds and resets can
// have to wait for other nodes.
func (part *Part) canCombine() bool {
	b := part.Batch
	hasOwnRules := b.Atomic || b.Session.Seq != 0 || b.Recall
	return !hasOwnRules && !needsSpent(b) && EntrySize(b, part.Sets) < combinedBytes
}

// startOrRide returns nil if the forwarding queue lets a part start at once, and [Sender.finish] must then follow.
// Otherwise, the part will be sent together with the others that wait, and the proposal gets its answer.
func (s *Sender) startOrRide(ctx context.Context, fq *forwardQueue, part *Part) *Proposal {
	s.forwardQueues.mu.Lock()
	defer s.forwardQueues.mu.Unlock()
	if fq.waiting == nil && s.tryToStart(fq) {
		return nil
	}
	proposal := newProposal(part)
	fq.waiting = append(fq.waiting, rider{proposal, ctx, part.hasSoftTakes()})
	return proposal
}

// finish starts the riders that have waited for a part.
func (s *Sender) finish(fq *forwardQueue, started time.Time, wasAnswered bool) {
	if wasAnswered {
		s.measure(fq, started)
	}
	if riders := s.nextRiders(fq, 1); riders != nil {
		go s.drain(fq, riders)
	}
}

// tryToStart counts another part as in flight, unless it has to wait. forwardQueues.mu is held.
func (s *Sender) tryToStart(fq *forwardQueue) bool {
	if fq.inFlight > 0 {
		trip := fq.meter.Trip()
		if trip == 0 || !fq.gate.IsDue(trip, fq.inFlight, func() { s.drain(fq, s.nextRiders(fq, 0)) }) {
			return false
		}
	}
	fq.inFlight++
	fq.gate.Start()
	return true
}

// nextRiders records that some parts have ended, and returns those that wait, if they may start now.
func (s *Sender) nextRiders(fq *forwardQueue, ended int) (riders []rider) {
	s.forwardQueues.mu.Lock()
	defer s.forwardQueues.mu.Unlock()
	fq.inFlight -= ended
	if fq.waiting != nil && s.tryToStart(fq) {
		riders, fq.waiting = fq.waiting, nil
	}
	return riders
}

// drain sends riders, and then those that have arrived meanwhile, for as long as they may start.
func (s *Sender) drain(fq *forwardQueue, riders []rider) {
	for ; riders != nil; riders = s.nextRiders(fq, 1) {
		var full sync.WaitGroup
		for len(riders) > 0 {
			part, claimed, rest := combine(fq.id, riders)
			if riders = rest; len(rest) > 0 {
				full.Go(func() { s.sendCombined(fq, part, claimed) })
			} else if claimed != nil {
				s.sendCombined(fq, part, claimed)
			}
		}
		full.Wait()
	}
}

// measure tells the forwarding queue's meter how long the shard has needed for an answer.
func (s *Sender) measure(fq *forwardQueue, started time.Time) {
	s.forwardQueues.mu.Lock()
	defer s.forwardQueues.mu.Unlock()
	fq.meter.Record(time.Since(started))
}

// combine fills a part with the first riders. It skips those that have given up.
func combine(id queueID, riders []rider) (part *Part, claimed, rest []rider) {
	ops := make([]byte, 0, min(combinedBytes, len(riders)*(len(riders[0].batch.Ops)+8)))
	part = &Part{
		Destination: id.Destination, SlotMapVersion: math.MaxUint64, Batch: &wire.Batch{CallerID: id.caller, Ops: ops},
	}
	for ; len(riders) > 0 && part.Bytes() < combinedBytes; riders = riders[1:] {
		r := riders[0]
		if r.hasSoftTakes { // it may give up before the others
			part.LostOp.Outcome = cmp.Or(part.LostOp.Outcome, new(membucket.Outcome))
			r.doubt = membucket.LostOp{Outcome: part.LostOp.Outcome, Index: part.Batch.N}
		}
		if r.Claim() {
			claimed, part.SlotMapVersion = append(claimed, r), min(part.SlotMapVersion, r.version)
			for _, op := range r.batch.All() {
				var set *policy.Set
				if !op.Kind.ActsOnHold() {
					set = r.sets[op.PolicyIndex]
				}
				part.Add(&op, set, r.batch.Policies)
			}
		}
	}
	return part, claimed, riders
}

// sendCombined sends a part for as long as any of its riders waits, and gives each its own results.
func (s *Sender) sendCombined(fq *forwardQueue, part *Part, riders []rider) {
	var p *api.Problem
	defer func() {
		if panicked := s.Recovered(recover()); panicked != nil {
			p = panicked
		}
		for _, r := range riders { // those without a reply
			r.Done(nil, p)
		}
	}()
	var deadline time.Time
	var spans tracing.Spans
	for _, r := range riders {
		if d, _ := r.ctx.Deadline(); d.After(deadline) {
			deadline = d
		}
		spans = append(spans, tracing.From(r.ctx)...)
	}
	ctx, cancel := context.WithDeadline(tracing.With(context.Background(), spans), deadline)
	defer cancel()
	started := time.Now()
	encoded, p := s.attempt(ctx, part, Options{Origin: fromRiders}, &attempts{doubt: part.LostOp})
	if p != nil {
		return
	}
	s.measure(fq, started)
	reply, err := wire.DecodeReply(encoded)
	for err == nil && len(riders) > 0 {
		var own []byte
		if own, err = reply.Cut(riders[0].batch.N); err == nil {
			riders[0].Done(own, nil)
			riders = riders[1:]
		}
	}
	if err != nil {
		p = api.NewProblem(api.OutcomeUnknown, "%v", err)
	}
}
