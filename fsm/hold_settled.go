package fsm

import (
	"fmt"

	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// settledWindow is how long a settled hold is remembered: 5 minutes of cluster time, in nanoseconds.
const settledWindow = 5 * 60 * 1_000_000_000

// settledHold records how a hold ended, so that a retry gets the same result.
type settledHold struct {
	id          wire.HoldID
	endedBy     wire.Kind // a commit, cancel or release, even if it expired
	expired     bool
	fingerprint uint64  // fingerprint of the operation that made it
	finalPrice  priceID // the price that the commit asked for
	endedAt     uint64  // stamp
	caller      uint64  // who made it

	committed, refunded, charged int64 // see wire.HoldResult
}

func (h *settledHold) isPermit() bool { return h.endedBy == wire.ReleasePermit }

// settledHolds remembers recently settled holds.
type settledHolds struct {
	expiryQueue[settledHold]
	byID         map[wire.HoldID]uint64 // numbers in the queue
	callerMemory *fair.Share
}

// find returns how a hold ended, or nil if that is not remembered.
func (q *settledHolds) find(id wire.HoldID, now uint64) *settledHold {
	if n, ok := q.byID[id]; ok && !expired(q.get(n).endedAt, now, settledWindow) {
		return q.get(n)
	}
	return nil
}

// add returns the stored copy of h.
func (q *settledHolds) add(h settledHold) *settledHold {
	q.callerMemory.Add(h.caller, settledBytes)
	n := q.push(h)
	q.byID[h.id] = n
	return q.get(n)
}

// expire forgets at most budget settled holds that are older than [settledWindow].
func (q *settledHolds) expire(now uint64, budget int) {
	for ; budget > 0 && q.len() > 0 && expired(q.oldest().endedAt, now, settledWindow); budget-- {
		h := q.oldest()
		if q.byID[h.id] == q.head { // otherwise, the id was used again
			delete(q.byID, h.id)
		}
		q.callerMemory.Add(h.caller, -settledBytes)
		q.pop()
	}
}

// String says how the hold ended.
func (h *settledHold) String() string {
	switch {
	case h.isPermit() && h.expired:
		return "the permit has expired"
	case h.isPermit():
		return "the permit was released"
	case h.endedBy == wire.CancelReservation && h.expired:
		return "the reservation has expired and was cancelled"
	case h.endedBy == wire.CancelReservation:
		return "the reservation was cancelled"
	case h.finalPrice.isHash() && h.expired:
		return "the reservation has expired and was committed with its costs"
	case h.finalPrice.isHash():
		return "the reservation was committed with other costs"
	case h.expired:
		return fmt.Sprintf("the reservation has expired and was committed with its cost of %d", h.finalPrice)
	}
	return fmt.Sprintf("the reservation was committed with a cost of %d", h.finalPrice)
}
