package batcher

import (
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/pace"
)

// This file decides when the first batch in a sender's queue is sent. [load.next] holds the rules, and
// [Sender.schedule] applies them. A queued batch keeps collecting operations, and larger batches cost less CPU time per
// operation, so batches are normally sent one after another. They overlap when most of their time is spent waiting for
// the network or a disk, because queueing would then only add latency.
//
// Invariant: whenever the queue is not empty, a batch is in flight or a worker is starting. Either one leads to another
// call of schedule, so the queue can't stall.

const (
	// Far is the shortest network round trip at which a shard counts as distant. Batches to a distant shard always
	// overlap, and its callers are given more time.
	Far = 15 * time.Millisecond
	// slowAfter is how long the queue waits behind a batch that hasn't failed. Even a heavily loaded cluster responds
	// much sooner.
	slowAfter = 500 * time.Millisecond
	// largeQueue is the number of queued operations that justifies another batch in flight.
	largeQueue = 512
	// floodOps is the number of operations that costs a shard about 2 ms of CPU time across its three replicas.
	floodOps = 2 * largeQueue
	// maxOverlapping limits the batches in flight while batches overlap. It matters for those that can't grow, such as
	// atomic batches, because they are sent without pacing.
	maxOverlapping = 128
)

// load is a snapshot of the sender's state, and the only input of the scheduling rules.
type load struct {
	queued, queuedOps     int  // queued batches and their operations
	inFlight, inFlightOps int  // batches in flight and their operations
	isExclusive           bool // other calls can't join the first queued batch
	isBlocked             bool // a batch in flight has callers, hasn't failed, and isn't slow
	starting              int  // workers that haven't requested their first batch yet
	hasWorker             bool // called by a free worker, which has just started or finished a batch

	maxInFlight int           // the limit unless batches overlap; usually 2
	places      int           // how many batches the connections can carry
	mayOverlap  bool          // false if the limit is fixed, or without a leader, when overlap would multiply retries
	farTrip     time.Duration // the network's round trip if it is at least Far, or else 0
	meterTrip   time.Duration // a batch's latency if the network or a disk dominates it, or else 0
}

type action int

const (
	sendNow    action = iota // send the batch now
	gather                   // send it when the delay has passed since the previous batch started
	watch                    // check again after the delay; batches that were in flight all that time are slow
	awaitEvent               // nothing is sent until the sender's state changes
)

// next decides what happens to the first batch in the queue. The first matching rule applies.
func (l load) next() (_ action, delay time.Duration) {
	if l.queued == 0 {
		return awaitEvent, 0
	}
	if l.inFlight == 0 && l.starting == 0 { // an idle sender always sends
		return sendNow, 0
	}
	trip := l.trip()
	if trip == 0 { // batches don't overlap
		switch {
		case l.hasWorker && l.inFlight < l.maxInFlight:
			return sendNow, 0
		case l.inFlight+l.starting >= l.maxInFlight, l.queued <= l.starting:
			return awaitEvent, 0
		case l.isBlocked && l.queuedOps < largeQueue:
			return watch, slowAfter
		}
		return sendNow, 0
	}
	gap, hasRoom := pace.Gap(trip, l.inFlight) // 4 batches start together, then 10 per trip, up to 20 in flight
	switch {
	case l.starting > 0 && !l.hasWorker, l.inFlight >= maxOverlapping:
		return awaitEvent, 0
	case l.isExclusive: // it can't grow, and it has a connection to itself
		return sendNow, 0
	case l.inFlight >= l.places: // it would wait for a connection, so it may as well grow
		return awaitEvent, 0
	case l.queued > 1: // usually, only the last batch can grow
		return sendNow, 0
	case !hasRoom:
		return awaitEvent, 0
	case gap > 0:
		return gather, gap
	}
	return sendNow, 0
}

// trip returns the time that a batch spends on the network or a disk, or 0 if batches must not overlap.
func (l load) trip() time.Duration {
	switch {
	case !l.mayOverlap:
		return 0
	case l.farTrip > 0:
		return l.farTrip
	case l.queuedOps+l.inFlightOps >= floodOps: // CPU-bound, which the meter can't detect if every batch is slow
		return 0
	}
	return l.meterTrip
}

// load returns the sender's current load. s.mu is held.
func (s *Sender) load() load {
	l := load{
		queued: len(s.queue), queuedOps: s.queuedOps, inFlight: len(s.inFlight), starting: s.startingWorkers,
		maxInFlight: s.senders.MaxInFlight, places: s.places, farTrip: s.roundTrip, meterTrip: s.meter.Trip(),
		isExclusive: len(s.queue) > 0 && s.queue[0].exclusive,
		mayOverlap:  s.senders.RoundTrip != nil && !s.lacksLeader,
	}
	for _, b := range s.inFlight {
		l.inFlightOps += b.ops
		l.isBlocked = l.isBlocked || !b.mayBePassed
	}
	return l
}

// schedule applies the scheduling rules and reports whether a batch is due. It must run after every event that can
// change the decision: a part is queued, a worker becomes free, the timer fires, or a batch starts, fails or loses its
// last caller. A free worker passes hasWorker and sends the due batch itself; otherwise schedule starts a new worker.
// s.mu is held.
func (s *Sender) schedule(hasWorker bool) bool {
	l := s.load()
	l.hasWorker = hasWorker
	switch action, delay := l.next(); action {
	case awaitEvent:
		return false
	case watch:
		if s.watchEnd.IsZero() { // restarting a running watch would cost a timer reset per batch
			s.watchEnd = time.Now().Add(delay)
			for _, b := range s.inFlight {
				b.isWatched = true
			}
		}
		s.wakeBy(s.watchEnd)
		return false
	case gather:
		if time.Since(s.lastStart) < delay {
			s.wakeBy(s.lastStart.Add(delay))
			return false
		}
	}
	if !hasWorker {
		s.startingWorkers++
		s.senders.Tasks.Go(s.work)
	}
	return true
}

// wakeBy makes the timer fire no later than t. s.mu is held.
func (s *Sender) wakeBy(t time.Time) {
	if s.wakeup.IsZero() || t.Before(s.wakeup) {
		s.wakeup = t
		s.timer.Reset(time.Until(t))
	}
}

func (s *Sender) onTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.watchEnd.IsZero() && time.Until(s.watchEnd) <= 0 {
		s.watchEnd = time.Time{}
		for _, b := range s.inFlight {
			b.mayBePassed = b.mayBePassed || b.isWatched
		}
	}
	s.wakeup = time.Time{}
	s.schedule(false)
}
