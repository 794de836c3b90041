package fsm

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/fair"
)

// settledHold records how a hold ended, so that a retry gets the same result.
type settledHold struct {
	id          api.HoldID
	by          api.Kind // Settle, Cancel or Release, even if it expired
	permit      bool
	expired     bool
	fingerprint uint64 // fingerprint of the operation that made it
	cost        int64  // price.id of the final cost: a negative hash for per-limit costs
	at          uint64 // stamp
	caller      uint64 // who made it

	committed, refunded, charged int64 // see api.HoldOutcome
}

// settledHolds is a queue of recently settled holds, oldest first. Its chunks are append-only, so a capture
// can share them.
type settledHolds struct {
	chunks     [][]settledHold // each has capacity settledChunk; the first contains head
	head, tail uint64          // numbers of the oldest settled hold and of the next new one
	byID       map[api.HoldID]uint64
	quota      *fair.Share
}

const settledChunk = 256

func (q *settledHolds) len() int { return int(q.tail - q.head) }

func (q *settledHolds) get(n uint64) *settledHold {
	return &q.chunks[n/settledChunk-q.head/settledChunk][n%settledChunk]
}

// find returns how a hold ended, or nil if that is not remembered.
func (q *settledHolds) find(id api.HoldID, now uint64) *settledHold {
	n, ok := q.byID[id]
	if !ok {
		return nil
	}
	if r := q.get(n); !expired(r.at, now, settledWindow) {
		return r
	}
	return nil
}

func (q *settledHolds) add(r settledHold) {
	q.quota.Add(r.caller, settledBytes)
	if q.tail%settledChunk == 0 {
		q.chunks = append(q.chunks, make([]settledHold, 0, settledChunk))
	}
	last := &q.chunks[len(q.chunks)-1]
	*last = append(*last, r)
	q.byID[r.id] = q.tail
	q.tail++
}

// dropOldest removes the oldest settled hold, and its chunk once that is used up.
func (q *settledHolds) dropOldest() {
	r := q.get(q.head)
	if q.byID[r.id] == q.head { // otherwise, the id was used again
		delete(q.byID, r.id)
	}
	q.quota.Add(r.caller, -settledBytes)
	q.head++
	if q.head%settledChunk == 0 {
		q.chunks[0] = nil
		q.chunks = q.chunks[1:]
	}
}

// expire forgets at most budget settled holds that are older than [settledWindow].
func (q *settledHolds) expire(now uint64, budget int) {
	for ; budget > 0 && q.len() > 0 && expired(q.get(q.head).at, now, settledWindow); budget-- {
		q.dropOldest()
	}
}

// String says how the hold ended.
func (r *settledHold) String() string {
	switch {
	case r.permit && r.expired:
		return "the permit has expired"
	case r.permit:
		return "the permit was released"
	case r.by == api.Cancel && r.expired:
		return "the reservation has expired and was cancelled"
	case r.by == api.Cancel:
		return "the reservation was cancelled"
	case r.cost < 0 && r.expired:
		return "the reservation has expired and was committed with its costs"
	case r.cost < 0:
		return "the reservation was committed with other costs"
	case r.expired:
		return fmt.Sprintf("the reservation has expired and was committed with its cost of %d", r.cost)
	}
	return fmt.Sprintf("the reservation was committed with a cost of %d", r.cost)
}
