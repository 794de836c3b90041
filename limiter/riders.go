package limiter

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/tracing"
)

// This file combines the small parts in a lane.

// combinedBytes is the size of the operations and limits at which a combined part is full. Only smaller parts are
// combined, so the result has fewer than [api.MaxBatch] operations: each needs at least four bytes.
const combinedBytes = 16 << 10

// rider is a small part that waits to be combined with others.
type rider struct {
	*Proposal
	ctx context.Context
}

// canCombine reports whether the part is small, and would not affect the operations next to it. Refunds and resets can
// have to wait for other nodes.
func (part *batchPart) canCombine() bool {
	b := part.batch
	hasOwnRules := b.Atomic || b.Session.Seq != 0 || b.Recall
	return !hasOwnRules && !needsSpent(b) && entrySize(b, part.sets) < combinedBytes
}

// ride sends a part at once if the lane allows that, and otherwise together with those that wait.
func (l *Limiter) ride(ctx context.Context, ln *lane, part *batchPart) ([]byte, *api.Problem) {
	l.lanes.mu.Lock()
	if ln.waiting != nil || !l.tryToStart(ln) {
		proposal := newProposal(part)
		ln.waiting = append(ln.waiting, rider{proposal, ctx})
		l.lanes.mu.Unlock()
		return proposal.await(ctx, part.shard)
	}
	l.lanes.mu.Unlock()
	defer func() {
		if riders := l.nextRiders(ln, 1); riders != nil {
			go l.drain(ln, riders)
		}
	}()
	return l.sendAndMeasure(ctx, ln, part)
}

// tryToStart counts another part as in flight, unless it has to wait. lanes.mu is held.
func (l *Limiter) tryToStart(ln *lane) bool {
	if ln.inFlight > 0 {
		trip := ln.meter.Trip()
		if trip == 0 || !ln.gate.IsDue(trip, ln.inFlight, func() { l.drain(ln, l.nextRiders(ln, 0)) }) {
			return false
		}
	}
	ln.inFlight++
	ln.gate.Start()
	return true
}

// nextRiders records that some parts have ended, and returns those that wait, if they may start now.
func (l *Limiter) nextRiders(ln *lane, ended int) (riders []rider) {
	l.lanes.mu.Lock()
	defer l.lanes.mu.Unlock()
	ln.inFlight -= ended
	if ln.waiting != nil && l.tryToStart(ln) {
		riders, ln.waiting = ln.waiting, nil
	}
	return riders
}

// drain sends riders, and then those that have arrived meanwhile, for as long as they may start.
func (l *Limiter) drain(ln *lane, riders []rider) {
	for ; riders != nil; riders = l.nextRiders(ln, 1) {
		var full sync.WaitGroup
		for len(riders) > 0 {
			part, claimed, rest := combine(ln.id, riders)
			if riders = rest; len(rest) > 0 {
				full.Go(func() { l.sendCombined(ln, part, claimed) })
			} else if claimed != nil {
				l.sendCombined(ln, part, claimed)
			}
		}
		full.Wait()
	}
}

// sendAndMeasure sends a part, and tells the lane's meter how long the shard has needed.
func (l *Limiter) sendAndMeasure(ctx context.Context, ln *lane, part *batchPart) ([]byte, *api.Problem) {
	start := time.Now()
	reply, p := l.sendNumbered(ctx, part, Options{})
	if p == nil {
		l.lanes.mu.Lock()
		defer l.lanes.mu.Unlock()
		ln.meter.Record(time.Since(start))
	}
	return reply, p
}

// combine fills a part with the first riders. It skips those that have given up.
func combine(id laneID, riders []rider) (part *batchPart, claimed, rest []rider) {
	ops := make([]byte, 0, min(combinedBytes, len(riders)*(len(riders[0].batch.Ops)+8)))
	part = &batchPart{
		destination: id.destination, slotMapVersion: math.MaxUint64, batch: &wire.Batch{CallerID: id.caller, Ops: ops},
	}
	for ; len(riders) > 0 && len(part.batch.Ops)+part.setBytes < combinedBytes; riders = riders[1:] {
		if r := riders[0]; r.Claim() {
			claimed, part.slotMapVersion = append(claimed, r), min(part.slotMapVersion, r.version)
			for _, op := range r.batch.All() {
				var set *policy.Set
				if !op.Kind.ActsOnHold() {
					set = r.sets[op.PolicyIndex]
				}
				part.add(&op, set, r.batch.Policies)
			}
		}
	}
	return part, claimed, riders
}

// sendCombined sends a part for as long as any of its riders waits, and gives each its own results.
func (l *Limiter) sendCombined(ln *lane, part *batchPart, riders []rider) {
	var p *api.Problem
	defer func() {
		if panicked := l.asProblem(recover()); panicked != nil {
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
	encoded, p := l.sendAndMeasure(ctx, ln, part)
	if p != nil {
		return
	}
	reply, err := wire.DecodeReply(encoded)
	for err == nil && len(riders) > 0 {
		var own []byte
		if own, err = reply.Cut(riders[0].batch.N); err == nil {
			riders[0].Done(own, nil)
			riders = riders[1:]
		}
	}
	if err != nil {
		p = malformedReply(err)
	}
}
