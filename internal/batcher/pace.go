package batcher

import "time"

// Far is the shortest network round trip at which batches overlap. Below it, most of a batch's time is spent in the
// store, and more batches would only add to its load.
const Far = 15 * time.Millisecond

const (
	// batchesPerTrip is how many batches a far sender starts per round trip, if calls keep coming. So a call waits
	// for at most a tenth of a round trip before it goes out.
	batchesPerTrip = 10
	// UsualInFlight is about how many batches a busy sender has in flight to a far shard.
	UsualInFlight = batchesPerTrip + 2
	// maxPaced is how many batches may be in flight before one that can still grow has to wait. A sender only
	// gets there if the store is slow, and then larger batches help it.
	maxPaced = 2 * batchesPerTrip
	// maxFarInFlight is the limit for batches that can't grow, such as atomic ones.
	maxFarInFlight = 128
)

// roundTrip returns the network's round trip time to a shard that is far away, or else 0.
func (senders *Senders) roundTrip(shard uint32) time.Duration {
	if senders.RoundTrip == nil {
		return 0
	}
	return senders.RoundTrip(shard)
}

// isDue reports whether the first batch in the queue of a far sender may go out now. If it only has to gather calls
// for a little longer, a timer starts a worker later. Otherwise, the end of another batch does. s.mu is held.
func (s *Sender) isDue() bool {
	if len(s.inFlight) >= maxFarInFlight {
		return false
	}
	if len(s.inFlight) == 0 || len(s.queue) > 1 || s.queue[0].exclusive {
		return true
	}
	if len(s.inFlight) >= maxPaced || s.gathering {
		return false
	}
	wait := s.roundTrip/batchesPerTrip - time.Since(s.lastStart)
	if wait <= 0 {
		return true
	}
	s.gathering = true
	time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.gathering = false
		s.startWorker()
	})
	return false
}
