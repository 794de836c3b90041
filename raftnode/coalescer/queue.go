package coalescer

import (
	"slices"

	"github.com/rlstore/rlstore/internal/cluster/fair"
)

const (
	// maxQueueBytes limits the size of one shard's queue. A full queue holds about a quarter of a second of
	// work at the highest measured load.
	maxQueueBytes = 16 << 20
	// proposalBytes is the memory for a proposal, without its operations and limits.
	proposalBytes = 256
)

// fairQueue holds one shard's proposals. Callers are interleaved, so that each can write the same number
// of bytes to the log. Each caller's proposals stay in order.
type fairQueue struct {
	waiting      []queued       // sorted by position
	position     int            // the position of the last proposal popped
	lastPosition map[uint64]int // by caller: the position of its newest proposal
	bytes        int            // total size of the queued operations
	ops          int            // their number
	memory       fair.Share
}

// queued is a proposal in the queue. Its position is a virtual finish time: its size, plus the position of the
// caller's previous proposal or, if there is none, the queue's current position.
type queued struct {
	Proposal
	size     int // counts against its caller
	position int
}

func newQueue() fairQueue {
	return fairQueue{lastPosition: map[uint64]int{}, memory: fair.Share{Total: maxQueueBytes}}
}

// push adds p. It returns false if the caller already uses as much of the queue as is still free.
func (q *fairQueue) push(p Proposal) bool {
	b := p.Batch()
	size := proposalBytes + len(b.Ops)
	for _, s := range p.Sets() { // they go into the log even if no operation uses them
		size += len(s.Encoded)
	}
	if !q.memory.Take(b.CallerID, size) {
		return false
	}
	q.bytes += len(b.Ops)
	q.ops += b.N
	position := max(q.position, q.lastPosition[b.CallerID]) + size
	q.lastPosition[b.CallerID] = position
	i, _ := slices.BinarySearchFunc(q.waiting, position+1, func(w queued, position int) int { return w.position - position })
	q.waiting = slices.Insert(q.waiting, i, queued{p, size, position})
	return true
}

// pop removes the next proposal, which must exist.
func (q *fairQueue) pop() {
	first := q.waiting[0]
	q.waiting[0] = queued{}
	q.waiting = q.waiting[1:]
	b := first.Batch()
	q.position = first.position
	q.bytes -= len(b.Ops)
	q.ops -= b.N
	q.memory.Add(b.CallerID, -first.size)
	if q.lastPosition[b.CallerID] == first.position {
		delete(q.lastPosition, b.CallerID)
	}
}
