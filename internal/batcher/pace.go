package batcher

import (
	"errors"
	"time"

	"github.com/rlstore/rlstore/api"
)

// Far is the shortest network round trip that counts as a distance. Batches to a shard that far away always overlap,
// and its callers get more time.
const Far = 15 * time.Millisecond

// maxOverlapping is the limit for batches that can't grow, such as atomic ones, while batches overlap.
const maxOverlapping = 128

// floodOps is what a shard needs about 2 ms of processor time for, on its three replicas.
const floodOps = 2 * largeQueue

// roundTrip returns the network's round trip time to a shard that is far away, or else 0.
func (senders *Senders) roundTrip(shard uint32) time.Duration {
	if senders.RoundTrip == nil {
		return 0
	}
	return senders.RoundTrip(shard)
}

func (senders *Senders) places(shard uint32) int {
	if senders.Places == nil {
		return maxOverlapping
	}
	return max(senders.Places(shard), senders.MaxInFlight)
}

// trip returns the time that a batch spends waiting for the wire or the disk, or 0 if batches must not overlap. s.mu is
// held.
func (s *Sender) trip() time.Duration {
	if s.senders.RoundTrip == nil || s.lacksLeader() {
		return 0
	}
	if s.roundTrip > 0 {
		return s.roundTrip
	}
	trip := s.meter.Trip()
	if trip == 0 || s.isFlooded() {
		return 0
	}
	return trip
}

// lacksLeader reports whether the last attempt has found no leader. More batches would only multiply the retries. s.mu
// is held.
func (s *Sender) lacksLeader() bool {
	p, ok := errors.AsType[*api.Problem](s.lastErr)
	return ok && p.Code == api.NoLeader
}

// isFlooded reports whether so many operations are unanswered that they keep the processors busy. The meter can't tell,
// because even the fastest of such batches is slow. s.mu is held.
func (s *Sender) isFlooded() bool {
	ops := 0
	for _, batches := range [][]*batch{s.inFlight, s.queue} {
		for _, b := range batches {
			ops += b.ops
			if ops >= floodOps {
				return true
			}
		}
	}
	return false
}

// isDue reports whether the first batch in the queue may overlap with those in flight now. s.mu is held.
func (s *Sender) isDue(trip time.Duration) bool {
	if len(s.inFlight) >= maxOverlapping {
		return false
	}
	if s.queue[0].exclusive {
		return true
	}
	if len(s.inFlight) >= s.places { // it would wait for a connection, so it may as well grow
		return false
	}
	if len(s.queue) > 1 {
		return true
	}
	return s.gate.IsDue(trip, len(s.inFlight), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.startWorker()
	})
}
