package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
)

// settledHold is what is remembered of a settled hold.
type settledHold struct {
	id          api.HoldID
	by          api.Kind // Settle, Cancel or Release, also if it expired
	permit      bool
	expiry      bool   // it expired
	fingerprint uint64 // fingerprint of the operation that made it
	cost        int64  // of the Settle operation
	at          uint64 // stamp
	caller      uint64 // who made it

	committed, refunded, charged int64 // see api.HoldOutcome
}

// settledHolds has the settled holds that are remembered, the oldest first. They are in chunks that are
// only appended to, so a capture can share them.
type settledHolds struct {
	chunks     [][]settledHold // of settledChunk each
	first      uint64          // number of chunks[0]
	head, tail uint64          // numbers of the oldest settled hold and of the next new one
	byID       map[api.HoldID]uint64
	quota      *fair.Share
}

const settledChunk = 256

func (e *settledHolds) len() int { return int(e.tail - e.head) }

func (e *settledHolds) get(n uint64) *settledHold {
	return &e.chunks[n/settledChunk-e.first][n%settledChunk]
}

// find returns how a hold ended, or nil if that is not remembered.
func (e *settledHolds) find(id api.HoldID, now uint64) *settledHold {
	n, ok := e.byID[id]
	if !ok {
		return nil
	}
	if r := e.get(n); !expired(r.at, now, SettledWindow) {
		return r
	}
	return nil
}

func (e *settledHolds) add(r settledHold) {
	e.quota.Add(r.caller, endingBytes)
	if n := len(e.chunks); n == 0 || len(e.chunks[n-1]) == settledChunk {
		if n == 0 { // continue with the next whole chunk
			e.first = (e.tail + settledChunk - 1) / settledChunk
			e.head, e.tail = e.first*settledChunk, e.first*settledChunk
		}
		e.chunks = append(e.chunks, make([]settledHold, 0, settledChunk))
	}
	last := &e.chunks[len(e.chunks)-1]
	*last = append(*last, r)
	e.byID[r.id] = e.tail
	e.tail++
}

// forget removes the oldest settled hold, and its chunk if it was the last one there.
func (e *settledHolds) forget() {
	r := e.get(e.head)
	if e.byID[r.id] == e.head { // otherwise, the id was used again
		delete(e.byID, r.id)
	}
	e.quota.Add(r.caller, -endingBytes)
	e.head++
	switch {
	case e.head == e.tail:
		e.chunks = nil
	case e.head%settledChunk == 0:
		e.chunks[0] = nil
		e.chunks = e.chunks[1:]
		e.first++
	}
}

// expire forgets at most budget settled holds that are older than [SettledWindow].
func (e *settledHolds) expire(now uint64, budget int) {
	for ; budget > 0 && e.len() > 0 && expired(e.get(e.head).at, now, SettledWindow); budget-- {
		e.forget()
	}
}
